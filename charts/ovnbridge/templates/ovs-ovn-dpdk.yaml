{{- /* ovs-vswitchd with DPDK. The node's pod of ovs-ovn goes on serving the database, and stops its own ovs-vswitchd only
       when this pod has checked the node. A restart stops all traffic of the node's pods, so only a deletion updates it. */ -}}
{{- include "values" . -}}
{{- if and .Values.derived.modes.network .Values.derived.modes.dpdk }}
{{- if eq (toString .Values.func.ENABLE_OVN_IPSEC) "true" }}
{{- fail "HYBRID_DPDK=true is not supported with func.ENABLE_OVN_IPSEC (ovsOvn.dpdkHybrid.enabled=true is not supported with features.enableOvnIpsec), because DPDK bypasses the kernel, which encrypts" }}
{{- end }}
{{- if .Values.ovnbridge.cniChaining }}
{{- fail "HYBRID_DPDK=true is not supported with ovnbridge.cniChaining, because DPDK bypasses Cilium's policies" }}
{{- end }}
{{- $given := (.Values.ovsOvn).dpdkHybrid | default dict }}
{{- $dpdk := .Values.ovnbridge.dpdk }}
{{- if and (not $dpdk.image) (not (regexMatch `^[^@]*:[^/@]+$` (include "image" .))) }}
{{- fail "HYBRID_DPDK needs ovnbridge.dpdk.image, because the ordinary image is not named by a tag" }}
{{- end }}
{{- $limits := dict "memory" .Values.DPDK_MEMORY }}
{{- if ne (toString .Values.HUGEPAGES) "0" }}{{ $_ := set $limits .Values.HUGEPAGE_SIZE_TYPE .Values.HUGEPAGES }}{{ end }}
{{- $resources := dict "requests" (dict "cpu" .Values.DPDK_CPU "memory" "200Mi") "limits" $limits }}
{{- $resources = merge (deepCopy ($given.resources | default dict)) (omit $resources (ternary "limits" "" (hasKey ($given.resources | default dict) "limits"))) }}
{{- $hugepages := false }}
{{- range $name, $_ := $resources.limits }}{{ $hugepages = or $hugepages (hasPrefix "hugepages-" $name) }}{{ end }}
{{- $label := dict "ovn.kubernetes.io/ovs_dp_type" "userspace" }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: ovs-ovn-dpdk
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "ovsOvn" "ovs-dpdk") | nindent 2 }}
spec:
  updateStrategy: {type: OnDelete}
  selector: {matchLabels: {app: ovs-dpdk}}
  template:
    metadata:
      {{- include "metadata.pod" (list $ (list "ovsOvn") "ovs-dpdk") | nindent 6 }}
    spec:
      {{- include "of node" . | nindent 6 }}
      priorityClassName: system-node-critical
      {{- include "networkNodes" (list . (merge $label ($given.nodeSelector | default dict))) | nindent 6 }}
      {{- with $given.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      serviceAccountName: ovn-ovs
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      containers:
        - name: switch
          image: {{ $dpdk.image | default (printf "%s-dpdk" (include "image" .)) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [python3, -m, ovnbridge.ovn, dpdk-switch]
          securityContext: {privileged: true}
          terminationMessagePolicy: FallbackToLogsOnError
          env:
            {{- include "switch.environment" . | nindent 12 }}
            {{- include "switch.settings" . | nindent 12 }}
            - {name: DPDK_TUNNEL_IFACE, value: {{ .Values.networking.DPDK_TUNNEL_IFACE | default "br-phy" | quote }}}
            - {name: DPDK_QUEUES, value: {{ $dpdk.queues | default 1 | int | quote }}}
            - {name: DPDK_SETTINGS, value: {{ $dpdk.settings | default dict | toJson | quote }}}
          resources: {{ toJson $resources }}
          volumeMounts:
            - {name: run, mountPath: /run/openvswitch, mountPropagation: HostToContainer}
            - {name: configuration, mountPath: /etc/openvswitch}
            - {name: dpdk, mountPath: /opt/ovs-config, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if $hugepages }}
            - {name: hugepages, mountPath: /dev/hugepages}
            {{- end }}
          {{- include "switch.probes" "ovs-vswitchd" | nindent 10 }}
          readinessProbe: {exec: {command: [test, -e, /tmp/ovnbridge-dpdk-ready]}, periodSeconds: 5, timeoutSeconds: 10}
      volumes:
        {{- include "switch.volumes" . | nindent 8 }}
        - {name: dpdk, hostPath: {path: /opt/ovs-config, type: DirectoryOrCreate}}
        - {name: tmp, emptyDir: {}}
        {{- if $hugepages }}
        - {name: hugepages, emptyDir: {medium: HugePages}}
        {{- end }}
{{- end }}
