{{- /* OVN's databases and northd. Liveness asks only whether a process answers: a lost quorum does not come back by a
       restart. Readiness says whether this member is part of one. A daemon answers only between iterations of its main
       loop, and a full recompute or a compaction takes long in a large cluster, so the probes wait 45 s. */ -}}
{{- include "values" . -}}
{{- $cluster := or (eq .Values.ovnbridge.databases "cluster") .Values.MASTER_NODES }}
{{- $central := get .Values "ovn-central" }}
{{- $metrics := include "port" (list . "monitor" 10661) }}
{{- $monitor := eq (toString .Values.ovnbridge.monitor) "true" }}
{{- $oneContainer := eq .Values.ovnbridge.centralLayout "kube-ovn" }}
{{- $members := len (splitList "," .Values.MASTER_NODES) }}
{{- if not .Values.derived.modes.podNetwork }}
{{ include "account" (list . "ovn-ovs" "system:ovn-ovs" (.Files.Get "files/ovn-ovs-rules.yaml") "central") }}
{{- if .Values.derived.modes.databases }}
---
{{- /* An account of its own, because every node has a token of ovn-ovs and must not patch pods. */}}
{{ include "account" (list . "ovn-central" "system:ovn-central" (.Files.Get "files/ovn-central-rules.yaml") "central") }}
---
{{ include "namespaced" (list . "ovn-central" "ovn-leader-labels" (.Files.Get "files/ovn-central-namespace-rules.yaml") "central") }}
---
apiVersion: v1
kind: Service
metadata:
  name: ovn-central
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "central") | nindent 2 }}
spec:
  clusterIP: None  # all members, for clients that follow the leader themselves
  selector: {app: ovn-central}
  ports: [{name: ovn-nb, port: 6641}, {name: ovn-sb, port: 6642}]
{{- include "central.services" (list . (and $cluster .Values.derived.leaderLabels)) }}
{{- include "central.claim" . }}
{{- if $monitor }}
---
apiVersion: v1
kind: Service
metadata:
  name: kube-ovn-monitor
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "monitor" "kube-ovn-monitor") | nindent 2 }}
spec:
  selector: {app: {{ ternary "kube-ovn-monitor" "ovn-central" $oneContainer }}}
  ports: [{name: metrics, port: {{ $metrics }}}]
{{- end }}
---
apiVersion: apps/v1
kind: {{ if and $cluster (not $oneContainer) }}DaemonSet{{ else }}Deployment{{ end }}
metadata:
  name: ovn-central
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "central" "ovn-central") | nindent 2 }}
spec:
  {{- if and $cluster $oneContainer }}
  replicas: {{ $members }}
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  minReadySeconds: 10
  {{- else if $cluster }}
  updateStrategy: {rollingUpdate: {maxUnavailable: 1}}
  minReadySeconds: 10
  {{- else }}
  replicas: 1
  strategy: {type: Recreate}  # two servers must never have one file
  {{- end }}
  selector: {matchLabels: {app: ovn-central}}
  template:
    metadata:
      {{- $sections := ternary (list "central") (list "central" "monitor") $oneContainer }}
      {{- $metadata := include "metadata.pod" (list $ $sections "ovn-central") | fromYaml }}
      {{- range list "nb" "sb" "northd" }}{{ $_ := set $metadata.labels (printf "ovn-%s-leader" .) "false" }}{{ end }}
      {{- toYaml $metadata | nindent 6 }}
    spec:
      {{- if $central.tolerations }}
      tolerations: {{ toJson $central.tolerations }}
      {{- include "host files" . | nindent 6 }}
      {{- include "pod" . | nindent 6 }}
      {{- else if $cluster }}
      {{- include "of node" . | nindent 6 }}
      {{- else }}
      {{- include "movable" . | nindent 6 }}
      {{- include "host files" . | nindent 6 }}
      {{- end }}
      {{- include "nodeSelector" $central.nodeSelector | nindent 6 }}
      priorityClassName: system-cluster-critical
      affinity:
        {{- include "masters" (list . "") | nindent 8 }}
        {{- if $oneContainer }}
        {{- include "central.apart" "ovn-central" | nindent 8 }}
        {{- end }}
      {{- include "token" "ovn-central" | nindent 6 }}
      terminationGracePeriodSeconds: 10
      initContainers:
        {{- include "central.owner" . | nindent 8 }}
      containers:
        {{- if $oneContainer }}
        - name: ovn-central
          command: [/kube-ovn/start-db.sh]
          {{- include "central.container" . | nindent 10 }}
          {{- $bothAnswer := "{command: [sh, -ec, 'for db in nb sb; do ovs-appctl -T 45 -t /run/ovn/ovn${db}_db.ctl version; done']}" }}
          {{- include "probes.daemon" (list $bothAnswer 100) | nindent 10 }}
          readinessProbe: {exec: {command: [/kube-ovn/ovn-healthcheck.sh]}, periodSeconds: 5, timeoutSeconds: 150}
        {{- else }}
        {{- include "central.containers" (list . $cluster) | trim | nindent 8 }}
        {{- end }}
      volumes:
        {{- include "central.volumes" . | nindent 8 }}
{{- if and $monitor $oneContainer }}
---
{{- /* Kube-OVN's `kubectl ko` needs a pod with one container, so the monitor has pods of its own on the same nodes. */}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kube-ovn-monitor
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "monitor" "kube-ovn-monitor") | nindent 2 }}
spec:
  replicas: {{ $members }}
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  selector: {matchLabels: {app: kube-ovn-monitor}}
  template:
    metadata:
      {{- include "metadata.pod" (list $ (list "monitor") "kube-ovn-monitor") | nindent 6 }}
    spec:
      {{- include "of node" . | nindent 6 }}
      {{- include "nodeSelector" $central.nodeSelector | nindent 6 }}
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {labelSelector: {matchLabels: {app: ovn-central}}, topologyKey: kubernetes.io/hostname}
        {{- include "central.apart" "kube-ovn-monitor" | nindent 8 }}
      {{- include "token" "ovn-ovs" | nindent 6 }}
      containers:
        {{- include "central.monitor" . | nindent 8 }}
      volumes:
        {{- include "central.volumes" . | nindent 8 }}
{{- end }}
{{- end }}
{{- end }}
