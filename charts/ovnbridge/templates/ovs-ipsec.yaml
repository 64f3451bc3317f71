{{- /* strongSwan on each node, for encrypted tunnels. The agent configures it. A node loses its tunnels while this pod
       restarts, so an update takes effect only when the operator deletes the pod. */ -}}
{{- include "values" . -}}
{{- if .Values.derived.modes.network -}}
{{- if eq (toString .Values.func.ENABLE_OVN_IPSEC) "true" }}
{{- if eq .Values.ovnbridge.datapath "netdev" }}
{{- fail "func.ENABLE_OVN_IPSEC needs ovnbridge.datapath: system, since the kernel encrypts" }}
{{- end }}
{{- $socket := "unix:///run/openvswitch/charon.vici" }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: ovs-ipsec
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "ovsOvn" "ovs-ipsec") | nindent 2 }}
spec:
  updateStrategy: {type: OnDelete}
  selector: {matchLabels: {app: ovs-ipsec}}
  template:
    metadata:
      {{- include "metadata.pod" (list $ (list "ovsOvn") "ovs-ipsec") | nindent 6 }}
    spec:
      {{- include "of node" . | nindent 6 }}
      priorityClassName: system-node-critical
      {{- include "networkNodes" (list . (.Values.ovsOvn).nodeSelector) | nindent 6 }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 10
      containers:
        - name: charon
          {{- include "container" . | nindent 10 }}
          command: [/usr/lib/ipsec/charon]
          securityContext: {privileged: true}  # the kernel's keys and policies
          env:
            - {name: STRONGSWAN_CONF, value: /kube-ovn/strongswan.conf}
            - {name: SWANCTL_DIR, value: /etc/ovs_ipsec_keys}
          resources: {{ include "resources" (list $ "ovs-ovn") }}
          volumeMounts:
            - {name: run, mountPath: /run/openvswitch}
            - {name: keys, mountPath: /etc/ovs_ipsec_keys, readOnly: true}
          readinessProbe: {exec: {command: [swanctl, --stats, --uri, {{ $socket | quote }}]}, periodSeconds: 30, timeoutSeconds: 10}
      volumes:
        - {name: run, hostPath: {path: /run/openvswitch, type: DirectoryOrCreate}}
        - {name: keys, hostPath: {path: {{ .Values.OVN_IPSEC_KEY_DIR }}, type: DirectoryOrCreate}}
{{- end }}
{{- end }}
