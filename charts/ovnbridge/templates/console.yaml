{{- include "values" . -}}
{{- if .Values.derived.modes.network -}}
{{- /* The console runs in the host network, so that it also works when the pod network does not. */ -}}
{{- if .Values.ovnbridge.console }}
{{- $port := .Values.ovnbridge.consolePort | int }}
{{- $namespace := .Release.Namespace }}
{{ include "account" (list . "ovnbridge-console" "system:ovnbridge-console" (.Files.Get "files/console-rules.yaml") "console") }}
---
# Bind this role to the console's users: with a RoleBinding for one namespace, or with a ClusterRoleBinding for all.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ovnbridge-console
rules:
  - {apiGroups: [ovnbridge.io], resources: [flows], verbs: [get]}
{{- if ne .Values.ovnbridge.flowRecords "none" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ovnbridge-console
  namespace: {{ $namespace }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: kube-ovn-flows}
subjects: [{kind: ServiceAccount, name: ovnbridge-console, namespace: {{ $namespace }}}]
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: ovnbridge-console
  namespace: {{ $namespace }}
spec:
  selector: {app: ovnbridge-console}
  ports: [{name: https, port: 443, targetPort: {{ $port }}}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ovnbridge-console
  namespace: {{ $namespace }}
  labels: {app: ovnbridge-console}
spec:
  replicas: 1  # it keeps its sessions in memory
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}  # its port is the node's
  selector: {matchLabels: {app: ovnbridge-console}}
  template:
    metadata:
      labels: {app: ovnbridge-console}
      # It reads the controller's flags at its start, so it restarts when they change.
      annotations: {checksum/controller: {{ include (print .Template.BasePath "/controller.yaml") . | sha256sum | quote }}}
    spec:
      {{- include "movable" . | nindent 6 }}
      affinity:
        {{- include "masters" (list . "controller") | nindent 8 }}
      {{- include "token" "ovnbridge-console" | nindent 6 }}
      containers:
        - name: console
          {{- include "container" . | nindent 10 }}
          command: [ovnbridge, --role=console]
          args:
            - --console-port={{ $port }}
            - --agent-port={{ include "port" (list . "agent" 10665) }}
            {{- if .Values.ovnbridge.consoleSecret }}
            - --console-cert-dir=/var/run/console
            {{- end }}
          {{- include "unprivileged" . | nindent 10 }}
          env:
            {{- include "environment" . | nindent 12 }}
          resources: {{ include "resources" (list $ "kube-ovn-controller") }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.ovnbridge.consoleSecret }}
            - {name: certificate, mountPath: /var/run/console, readOnly: true}
            {{- end }}
            {{- include "tls.mount" . | indent 12 }}
          readinessProbe: {httpGet: {path: /, port: {{ $port }}, scheme: HTTPS}, periodSeconds: 3, timeoutSeconds: 5}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- with .Values.ovnbridge.consoleSecret }}
        - {name: certificate, secret: {secretName: {{ quote . }}, defaultMode: 0444}}
        {{- end }}
        {{- include "tls.volume" . | indent 8 }}
{{- end }}
{{- end }}
