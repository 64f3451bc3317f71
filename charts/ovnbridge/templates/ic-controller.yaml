{{- /* Connects this cluster to others, with the settings of the ConfigMap ovn-ic-config. */ -}}
{{- include "values" . -}}
{{- if .Values.derived.modes.network -}}
{{- if eq (toString .Values.func.ENABLE_IC) "true" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ovn-ic-controller
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "ic" "ovn-ic-controller") | nindent 2 }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector: {matchLabels: {app: ovn-ic-controller}}
  template:
    metadata:
      {{- include "metadata.pod" (list $ (list "ic") "ovn-ic-controller") | nindent 6 }}
    spec:
      {{- include "movable" . | nindent 6 }}
      priorityClassName: system-cluster-critical
      affinity:
        {{- include "masters" (list . "ic") | nindent 8 }}
      {{- include "token" "ovn" | nindent 6 }}
      containers:
        - name: ovn-ic-controller
          {{- include "container" . | nindent 10 }}
          command: [ovnbridge, --role=ic-controller]
          args: [--cluster-router={{ .Values.networking.DEFAULT_VPC }}]
          {{- include "unprivileged" . | nindent 10 }}
          env:
            {{- include "environment" . | nindent 12 }}
            {{- include "extraEnv" (list $ "ic") | indent 12 }}
          volumeMounts:
            - {name: run, mountPath: /run/ovn}
            - {name: tmp, mountPath: /tmp}
            {{- include "tls.mount" . | indent 12 }}
      volumes:
        - {name: run, emptyDir: {medium: Memory}}
        - {name: tmp, emptyDir: {}}
        {{- include "tls.volume" . | indent 8 }}
{{- end }}
{{- end }}
