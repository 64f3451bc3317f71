{{- /* OVN's databases in the pod network of a management cluster. Each tenant has a namespace of its own, so the names of
       the cluster-wide objects end in it. */ -}}
{{- include "values" . -}}
{{- if .Values.derived.modes.podNetwork }}
{{- $central := get .Values "ovn-central" }}
{{- $raft := .Values.derived.modes.hcp }}
{{- $namespace := include "hosted.namespace" . }}
{{- $root := dict "Values" .Values "Chart" .Chart "Files" .Files "Release" (dict "Namespace" $namespace) }}
{{- $unique := printf "ovn-central-%s" $namespace }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: ovn-central
  namespace: {{ $namespace }}
  {{- include "metadata" (list $ "central") | nindent 2 }}
---
{{ include "namespaced" (list $root "ovn-central" "ovn-leader-labels" (.Files.Get "files/ovn-central-namespace-rules.yaml") "central") }}
{{- if eq .Values.derived.restriction "policy" }}
{{ include "central.policy" (list $unique $namespace) }}
{{- end }}
{{- if eq (include "scheme" .) "HTTPS" }}
---
# The monitor asks the API server who may read /metrics.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $unique }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:auth-delegator"}
subjects: [{kind: ServiceAccount, name: ovn-central, namespace: {{ $namespace }}}]
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: ovn-central
  namespace: {{ $namespace }}
  {{- include "metadata" (list $ "central") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true  # a member is Ready only after it has found the others
  selector: {app: ovn-central}
  ports: [{name: ovn-nb, port: 6641}, {name: ovn-sb, port: 6642}]
{{- include "central.services" (list $root $raft) }}
{{- include "central.claim" $root }}
{{- if eq (toString .Values.ovnbridge.monitor) "true" }}
---
apiVersion: v1
kind: Service
metadata:
  name: kube-ovn-monitor
  namespace: {{ $namespace }}
  {{- include "metadata" (list $ "monitor" "kube-ovn-monitor") | nindent 2 }}
spec:
  selector: {app: ovn-central}
  ports: [{name: metrics, port: {{ include "port" (list . "monitor" 10661) }}}]
{{- end }}
---
apiVersion: apps/v1
kind: {{ ternary "StatefulSet" "Deployment" $raft }}
metadata:
  name: ovn-central
  namespace: {{ $namespace }}
  {{- include "metadata" (list $ "central" "ovn-central") | nindent 2 }}
spec:
  {{- if $raft }}
  replicas: {{ int $central.hcp.replicas }}
  serviceName: ovn-central
  podManagementPolicy: Parallel  # no member is Ready without a quorum
  minReadySeconds: 10
  volumeClaimTemplates:
    - metadata: {name: databases}
      spec:
        {{- include "central.storage" $central.hcp.storage | nindent 8 }}
  {{- else }}
  replicas: 1
  strategy: {type: Recreate}  # two servers must never have one file
  {{- end }}
  selector: {matchLabels: {app: ovn-central}}
  template:
    metadata:
      {{- $metadata := include "metadata.pod" (list $ (list "central" "monitor") "ovn-central") | fromYaml }}
      {{- range list "nb" "sb" "northd" }}{{ $_ := set $metadata.labels (printf "ovn-%s-leader" .) "false" }}{{ end }}
      {{- toYaml $metadata | nindent 6 }}
    spec:
      {{- $moves := dict "key" "node.kubernetes.io/unreachable" "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 20 }}
      tolerations: {{ $central.tolerations | default (append .Values.ovnbridge.tolerations $moves) | toJson }}
      {{- include "pull secrets" . | indent 6 }}
      {{- include "nodeSelector" $central.nodeSelector | nindent 6 }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {labelSelector: {matchLabels: {app: ovn-central}}, topologyKey: kubernetes.io/hostname}
      {{- include "token" "ovn-central" | nindent 6 }}
      terminationGracePeriodSeconds: 10
      initContainers:
        {{- include "central.owner" $root | nindent 8 }}
      containers:
        {{- include "central.containers" (list $root $raft) | trim | nindent 8 }}
      volumes:
        {{- include "central.volumes" $root | nindent 8 }}
{{- end }}
