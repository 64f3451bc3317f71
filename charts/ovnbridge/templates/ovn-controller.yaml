{{- /* ovn-controller of each node. It is not Ready while its version differs from northd's, so a rollout waits at the first
       nodes until ovn-central is upgraded. There is no preStop hook: at SIGTERM ovn-controller leaves the node's chassis
       and flows alone, while `ovn-appctl exit` would remove them. */ -}}
{{- include "values" . -}}
{{- if .Values.derived.modes.network -}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: ovn-controller
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "ovsOvn" "ovn-controller") | nindent 2 }}
spec:
  updateStrategy: {rollingUpdate: {maxUnavailable: 10%}}
  selector: {matchLabels: {app: ovn-controller}}
  template:
    metadata:
      {{- include "metadata.pod" (list $ (list "ovsOvn") "ovn-controller") | nindent 6 }}
    spec:
      {{- include "switch.pod" . | nindent 6 }}
      automountServiceAccountToken: true
      terminationGracePeriodSeconds: 10
      containers:
        - name: controller
          {{- include "container" . | nindent 10 }}
          command: [python3, -m, ovnbridge.ovn, controller]
          securityContext: {privileged: true}
          env:
            - {name: OVN_RUNDIR, value: /run/openvswitch}  # where ovn-appctl finds the daemon
            {{- with mergeOverwrite (deepCopy .Values.derived.defaults.ovnbridge.ovnController) .Values.ovnbridge.ovnController }}
            - {name: OVN_ENABLE_LFLOW_CACHE, value: {{ .logicalFlowCache | quote }}}
            - {name: OVN_MONITOR_ALL, value: {{ .monitorAll | quote }}}
            - {name: OVN_TRIM_TIMEOUT_MS, value: {{ mul .trimTimeoutSeconds 1000 | quote }}}
            {{- end }}
            {{- include "switch.environment" . | nindent 12 }}
          resources: {{ include "resources" (list $ "ovs-ovn") }}
          volumeMounts:
            - {name: run, mountPath: /run/openvswitch}
            - {name: configuration, mountPath: /etc/openvswitch}
            {{- if include "tls" . }}
            - {name: tls, mountPath: /var/run/tls}
            {{- end }}
          {{- include "switch.probes" "ovn-controller" | nindent 10 }}
          readinessProbe:
            exec:
              command:
                - sh
                - -c
                - >-
                  ovs-appctl -T 45 -t /run/openvswitch/ovn-controller.ctl version > /dev/null &&
                  ! ovs-vsctl --timeout=4 get Open_vSwitch . external_ids:ovn-version-mismatch 2> /dev/null
            periodSeconds: 10
            timeoutSeconds: 50
            failureThreshold: 1
      volumes:
        {{- include "switch.volumes" . | nindent 8 }}
        {{- include "tls.node" . | indent 8 }}
{{- end }}
