{{- /* What the network is like for a pod of each node: other pingers, nodes, DNS, the API server, and the node's switch. */ -}}
{{- include "values" . -}}
{{- if .Values.derived.modes.network -}}
{{- $port := include "port" (list . "pinger" 8080) -}}
{{- if eq (toString .Values.ovnbridge.pinger) "true" }}
{{- $stack := include "stack" . | fromJson }}
{{ include "account" (list . "kube-ovn-pinger" "system:kube-ovn-pinger" (.Files.Get "files/pinger-rules.yaml") "pinger") }}
---
apiVersion: v1
kind: Service
metadata:
  name: kube-ovn-pinger
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "pinger" "kube-ovn-pinger") | nindent 2 }}
spec:
  selector: {app: kube-ovn-pinger}
  ports: [{name: metrics, port: {{ $port }}}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: kube-ovn-pinger
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "pinger" "kube-ovn-pinger") | nindent 2 }}
spec:
  updateStrategy: {rollingUpdate: {maxUnavailable: 30%}}
  selector: {matchLabels: {app: kube-ovn-pinger}}
  template:
    metadata:
      {{- include "metadata.pod" (list $ (list "pinger") "kube-ovn-pinger") | nindent 6 }}
    spec:
      tolerations: [{operator: Exists}]
      {{- include "host files" . | nindent 6 }}
      {{- include "pull secrets" . | indent 6 }}
      {{- include "nodeSelector" .Values.ovnbridge.nodeSelector | nindent 6 }}
      {{- include "token" "kube-ovn-pinger" | nindent 6 }}
      containers:
        - name: pinger
          {{- include "container" . | nindent 10 }}
          command: [ovnbridge, --role=pinger]
          args:
            {{- include "flags" (list . "pinger") | nindent 12 }}
            {{- with $stack.PINGER_EXTERNAL_ADDRESS }}
            - {{ printf "--external-address=%s" . | quote }}
            {{- end }}
            {{- with $stack.PINGER_EXTERNAL_DOMAIN }}
            - {{ printf "--external-dns=%s" . | quote }}
            {{- end }}
            - --database.vswitch.socket.remote=unix:/run/openvswitch/db.sock
            - --system.run.dir=/run/openvswitch
            - --service.ovncontroller.file.pid.path=/run/openvswitch/ovn-controller.pid
          securityContext:  # the switch's sockets are root's
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [NET_RAW]}
          env:
            {{- /* The pinger checks the API server's Service. ovnbridge.apiServer.host may be the node's loopback address. */}}
            {{- include "environment.pod" . | nindent 12 }}
            - name: HOST_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            {{- include "extraEnv" (list . "pinger") | indent 12 }}
          resources: {{ include "resources" (list $ "kube-ovn-pinger") }}
          volumeMounts:
            - {name: run, mountPath: /run/openvswitch}
            - {name: tmp, mountPath: /tmp}
          readinessProbe: {httpGet: {path: /readyz, port: {{ $port }}, scheme: {{ include "scheme" $ }}}, periodSeconds: 3, timeoutSeconds: 5}
          {{- include "probes.role" (list $ $port) | nindent 10 }}
      volumes:
        - {name: run, hostPath: {path: /run/openvswitch, type: DirectoryOrCreate}}
        - {name: tmp, emptyDir: {}}
{{- end }}
{{- end }}
