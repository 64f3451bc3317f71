{{- /* Announces pods, subnets, Services and EIPs to BGP neighbours, from the nodes with the label. */ -}}
{{- include "values" . -}}
{{- if .Values.derived.modes.network -}}
{{- with .Values.ovnbridge.speaker }}
{{ include "account" (list $ "kube-ovn-speaker" "system:kube-ovn-speaker" ($.Files.Get "files/speaker-rules.yaml") "bgpSpeaker") }}
---
apiVersion: v1
kind: Service
metadata:
  name: kube-ovn-speaker
  namespace: {{ $.Release.Namespace }}
  {{- include "metadata" (list $ "bgpSpeaker" "kube-ovn-speaker") | nindent 2 }}
spec:
  selector: {app: kube-ovn-speaker}
  ports: [{name: metrics, port: 10667}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: kube-ovn-speaker
  namespace: {{ $.Release.Namespace }}
  {{- include "metadata" (list $ "bgpSpeaker" "kube-ovn-speaker") | nindent 2 }}
spec:
  selector: {matchLabels: {app: kube-ovn-speaker}}
  template:
    metadata:
      {{- include "metadata.pod" (list $ (list "bgpSpeaker") "kube-ovn-speaker") | nindent 6 }}
    spec:
      {{- include "of node" $ | nindent 6 }}
      priorityClassName: system-cluster-critical
      {{- include "networkNodes" (list $ $.Values.derived.speakerNodes) | nindent 6 }}
      {{- include "token" "kube-ovn-speaker" | nindent 6 }}
      containers:
        - name: {{ include "containerName" (list $ "speaker" "kube-ovn-speaker") }}
          {{- include "container" $ | nindent 10 }}
          command: [ovnbridge, --role=speaker]
          args:
            {{- include "flags" (list $ "speaker") | nindent 12 }}
            {{- toYaml . | nindent 12 }}
          securityContext: {privileged: true}  # FRR's daemons ask for CAP_SYS_ADMIN
          env:
            {{- include "environment" $ | nindent 12 }}
            {{- include "extraEnv" (list $ "bgpSpeaker") | indent 12 }}
          resources: {{ include "resources" (list $ "kube-ovn-speaker") }}
          readinessProbe: {httpGet: {path: /readyz, port: 10667, scheme: {{ include "scheme" $ }}}, periodSeconds: 3, timeoutSeconds: 5}
          {{- include "probes.role" (list $ 10667) | nindent 10 }}
{{- end }}
{{- end }}
