{{- include "values" . -}}
{{- if .Values.derived.modes.network -}}
{{- $port := include "port" (list . "agent" 10665) -}}
{{- $ipsec := eq (toString .Values.func.ENABLE_OVN_IPSEC) "true" -}}
{{- $stack := include "stack" . | fromJson -}}
{{- $pods := printf "%s/pods" ((.Values.kubelet_conf).KUBELET_DIR | default "/var/lib/kubelet") | clean -}}
{{- $export := .Values.ovnbridge.flowExport -}}
{{- if and .Values.ovnbridge.cniChaining (eq .Values.ovnbridge.datapath "netdev") -}}
{{- fail "ovnbridge.cniChaining needs ovnbridge.datapath: system, since the userspace datapath bypasses Cilium's egress policies" -}}
{{- end -}}
{{- if and .Values.ovnbridge.cniChaining (eq (toString .Values.cni_conf.NON_PRIMARY_CNI) "true") -}}
{{- fail "ovnbridge.cniChaining needs ovnbridge as the primary CNI: remove it, or cni_conf.NON_PRIMARY_CNI" -}}
{{- end -}}
{{ include "account" (list . "kube-ovn-cni" "system:kube-ovn-cni" (.Files.Get "files/cni-rules.yaml") "agent") }}
---
{{ include "namespaced" (list . "kube-ovn-cni" "kube-ovn-cni-config" (.Files.Get "files/cni-namespace-rules.yaml") "agent") }}
---
apiVersion: v1
kind: Service
metadata:
  name: kube-ovn-cni
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "agent" "kube-ovn-cni") | nindent 2 }}
spec:
  selector: {app: kube-ovn-cni}
  ports: [{name: metrics, port: {{ $port }}}]
---
# Installs the CNI plug-ins at its start, and the network configuration when pods can be served: only then is a node Ready.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: kube-ovn-cni
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "agent" "kube-ovn-cni") | nindent 2 }}
spec:
  updateStrategy: {rollingUpdate: {maxUnavailable: 10%}}
  selector: {matchLabels: {app: kube-ovn-cni}}
  template:
    metadata:
      {{- include "metadata.pod" (list $ (list "agent") "kube-ovn-cni") | nindent 6 }}
    spec:
      {{- include "of node" . | nindent 6 }}
      hostPID: true  # some container runtimes name a pod's network by the process that has it
      priorityClassName: system-node-critical
      {{- include "nodeSelector" .Values.ovnbridge.nodeSelector | nindent 6 }}
      {{- include "token" "kube-ovn-cni" | nindent 6 }}
      containers:
        - name: {{ include "containerName" (list . "cni" "cni-server") }}
          {{- include "container" . | nindent 10 }}
          command: [ovnbridge, --role=cni]
          args:
            - --cni-bin-dir=/host/opt/cni/bin
            - --cni-follow-runtime
            - --cni-conf-dir=/host/etc/cni/net.d
            - --cni-conf-name={{ .Values.cni_conf.CNI_CONFIG_PRIORITY }}-kube-ovn.conflist
            - --iface={{ .Values.networking.IFACE | default (ternary "br-phy" "" (eq .Values.ovnbridge.datapath "netdev")) }}
            - --network-type={{ .Values.networking.TUNNEL_TYPE }}
            - --service-cluster-ip-range={{ $stack.SVC_CIDR }}
            - --cluster-router={{ .Values.networking.DEFAULT_VPC }}
            - --set-vxlan-tx-off={{ .Values.func.SET_VXLAN_TX_OFF }}
            {{- /* YAML reads an unquoted `on` or `off` as a boolean. */}}
            {{- range $flag, $mode := dict "offload" .Values.ovnbridge.tunnelOffload "notrack" .Values.ovnbridge.tunnelNotrack }}
            - --tunnel-{{ $flag }}={{ if kindIs "bool" $mode }}{{ ternary "on" "off" $mode }}{{ else }}{{ $mode }}{{ end }}
            {{- end }}
            - --enable-tproxy={{ .Values.func.ENABLE_TPROXY }}
            - --enable-ovn-ipsec={{ .Values.func.ENABLE_OVN_IPSEC }}
            {{- with .Values.ovnbridge.ipsecIssuer }}
            - --cert-manager-ipsec-cert
            - --cert-manager-issuer-name={{ . }}
            {{- end }}
            - --kube-proxy-replacement={{ .Values.ovnbridge.kubeProxyReplacement }}
            - --non-primary-cni-mode={{ .Values.cni_conf.NON_PRIMARY_CNI }}
            {{- if .Values.ovnbridge.connectionChecks }}
            - --enable-verbose-conn-check
            {{- end }}
            {{- with .Values.ovnbridge.cniChaining }}
            - --cni-chaining={{ . }}
            {{- end }}
            {{- if $export.stdout }}
            - --flow-export-stdout
            {{- end }}
            {{- if $export.directory }}
            - --flow-export-dir=/var/log/flows
            - --flow-export-file-mib={{ int $export.fileMiB }}
            - --flow-export-files={{ int $export.files }}
            {{- end }}
            {{- with $export.otlp }}
            - {{ printf "--flow-export-otlp=%s" . | quote }}
            {{- end }}
            {{- if ne $export.traffic "application" }}
            - --flow-export-traffic={{ $export.traffic }}
            {{- end }}
            {{- include "flags" (list . "cni") | nindent 12 }}
          securityContext: {privileged: true}  # other pods' network namespaces, the kernel's settings
          env:
            {{- include "environment" . | nindent 12 }}
            {{- if $export.otlp }}
            - {name: OTEL_EXPORTER_OTLP_COMPRESSION, value: {{ $export.otlpCompression }}}
            {{- end }}
            {{- if $export.otlpCASecret }}
            - {name: OTEL_EXPORTER_OTLP_CERTIFICATE, value: /etc/otlp/ca/ca.crt}
            {{- end }}
            {{- if $export.otlpClientSecret }}
            - {name: OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE, value: /etc/otlp/client/tls.crt}
            - {name: OTEL_EXPORTER_OTLP_CLIENT_KEY, value: /etc/otlp/client/tls.key}
            {{- end }}
            {{- include "extraEnv" (list $ "agent") | indent 12 }}
          resources: {{ include "resources" (list $ "kube-ovn-cni") }}
          volumeMounts:
            {{- if .Values.derived.modes.dpdk }}
            # The agent mounts the pods' volumes with vhost-user sockets below /run/openvswitch.
            - {name: run, mountPath: /run/openvswitch, mountPropagation: Bidirectional}
            - {name: pods, mountPath: {{ quote $pods }}, mountPropagation: HostToContainer}
            {{- else }}
            - {name: run, mountPath: /run/openvswitch}
            {{- end }}
            - {name: namespaces, mountPath: /run/netns, mountPropagation: HostToContainer}
            - {name: plug-ins, mountPath: /host/opt/cni/bin}
            - {name: configuration, mountPath: /host/etc/cni/net.d}
            - {name: xtables-lock, mountPath: /run/xtables.lock}  # iptables-legacy shares this lock with kube-proxy
            {{- if $ipsec }}
            - {name: keys, mountPath: /etc/ovs_ipsec_keys}
            {{- end }}
            {{- if $export.directory }}
            - {name: flows, mountPath: /var/log/flows}
            {{- end }}
            {{- if $export.otlpCASecret }}
            - {name: otlp-ca, mountPath: /etc/otlp/ca, readOnly: true}
            {{- end }}
            {{- if $export.otlpClientSecret }}
            - {name: otlp-client, mountPath: /etc/otlp/client, readOnly: true}
            {{- end }}
          readinessProbe: {httpGet: {path: /readyz, port: {{ $port }}, scheme: {{ include "scheme" $ }}}, periodSeconds: 3, timeoutSeconds: 5}
          {{- include "probes.role" (list $ $port) | nindent 10 }}
      volumes:
        - {name: run, hostPath: {path: /run/openvswitch, type: DirectoryOrCreate}}
        - {name: namespaces, hostPath: {path: /run/netns, type: DirectoryOrCreate}}
        - {name: plug-ins, hostPath: {path: {{ .Values.cni_conf.CNI_BIN_DIR }}, type: DirectoryOrCreate}}
        - {name: configuration, hostPath: {path: {{ .Values.cni_conf.CNI_CONF_DIR }}, type: DirectoryOrCreate}}
        - {name: xtables-lock, hostPath: {path: /run/xtables.lock, type: FileOrCreate}}
        {{- if .Values.derived.modes.dpdk }}
        - {name: pods, hostPath: {path: {{ quote $pods }}, type: Directory}}
        {{- end }}
        {{- with $export.otlpCASecret }}
        - {name: otlp-ca, secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}}
        {{- end }}
        {{- with $export.otlpClientSecret }}
        - {name: otlp-client, secret: {secretName: {{ quote . }}}}
        {{- end }}
        {{- with $export.directory }}
        - {name: flows, hostPath: {path: {{ quote . }}, type: DirectoryOrCreate}}
        {{- end }}
        {{- if $ipsec }}
        - {name: keys, hostPath: {path: {{ .Values.OVN_IPSEC_KEY_DIR }}, type: DirectoryOrCreate}}
        {{- end }}
{{- end }}
