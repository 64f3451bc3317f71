{{- $stack := include "stack" . | fromJson -}}
{{ include "account" (list . "kube-ovn-cni" "system:kube-ovn-cni" (.Files.Get "files/cni-rules.yaml")) }}
---
{{ include "namespaced" (list . "kube-ovn-cni" "kube-ovn-cni-config" (.Files.Get "files/cni-namespace-rules.yaml")) }}
---
apiVersion: v1
kind: Service
metadata:
  name: kube-ovn-cni
  namespace: {{ .Release.Namespace }}
  labels: {app: kube-ovn-cni}
spec:
  selector: {app: kube-ovn-cni}
  ports: [{name: metrics, port: 10665}]
---
# Installs the CNI plug-ins at its start, and the network configuration when pods can be served: only then is a node Ready.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: kube-ovn-cni
  namespace: {{ .Release.Namespace }}
  labels: {app: kube-ovn-cni}
spec:
  updateStrategy: {rollingUpdate: {maxUnavailable: 10%}}
  selector: {matchLabels: {app: kube-ovn-cni}}
  template:
    metadata:
      labels: {app: kube-ovn-cni}
    spec:
      {{- include "of node" . | nindent 6 }}
      hostPID: true  # some container runtimes name a pod's network by the process that has it
      priorityClassName: system-node-critical
      nodeSelector: {kubernetes.io/os: linux}
      serviceAccountName: kube-ovn-cni
      containers:
        - name: cni
          {{- include "container" . | nindent 10 }}
          command: [ovnbridge, --role=cni]
          args:
            - --cni-bin-dir=/host/opt/cni/bin
            - --cni-conf-dir=/host/etc/cni/net.d
            - --cni-conf-name={{ .Values.cni_conf.CNI_CONFIG_PRIORITY }}-kube-ovn.conflist
            - --iface={{ .Values.networking.IFACE | default (ternary "br-phy" "" (eq .Values.ovnbridge.datapath "netdev")) }}
            - --network-type={{ .Values.networking.TUNNEL_TYPE }}
            - --default-provider-name={{ .Values.networking.vlan.PROVIDER_NAME }}
            - --default-interface-name={{ .Values.networking.vlan.VLAN_INTERFACE_NAME }}
            - --service-cluster-ip-range={{ $stack.SVC_CIDR }}
            - --cluster-router={{ .Values.networking.DEFAULT_VPC }}
            - --node-switch={{ .Values.networking.NODE_SUBNET }}
            - --set-vxlan-tx-off={{ .Values.func.SET_VXLAN_TX_OFF }}
            - --enable-tproxy={{ .Values.func.ENABLE_TPROXY }}
            - --enable-ovn-ipsec={{ .Values.func.ENABLE_OVN_IPSEC }}
            - --kube-proxy-replacement={{ .Values.ovnbridge.kubeProxyReplacement }}
            - --non-primary-cni-mode={{ .Values.cni_conf.NON_PRIMARY_CNI }}
            - --secure-serving={{ .Values.func.SECURE_SERVING }}
          securityContext: {privileged: true}  # other pods' network namespaces, the kernel's settings
          env:
            {{- include "environment" . | nindent 12 }}
          resources: {{ get .Values "kube-ovn-cni" | toJson }}
          volumeMounts:
            - {name: run, mountPath: /run/openvswitch}
            - {name: namespaces, mountPath: /run/netns, mountPropagation: HostToContainer}
            - {name: plug-ins, mountPath: /host/opt/cni/bin}
            - {name: configuration, mountPath: /host/etc/cni/net.d}
            - {name: keys, mountPath: /etc/ovs_ipsec_keys}
          readinessProbe: {httpGet: {path: /readyz, port: 10665, scheme: {{ include "scheme" $ }}}, periodSeconds: 3, timeoutSeconds: 5}
          livenessProbe:
            httpGet: {path: /livez, port: 10665, scheme: {{ include "scheme" $ }}}
            initialDelaySeconds: 60
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
      volumes:
        - {name: run, hostPath: {path: /run/openvswitch, type: DirectoryOrCreate}}
        - {name: namespaces, hostPath: {path: /run/netns, type: DirectoryOrCreate}}
        - {name: plug-ins, hostPath: {path: {{ .Values.cni_conf.CNI_BIN_DIR }}, type: DirectoryOrCreate}}
        - {name: configuration, hostPath: {path: {{ .Values.cni_conf.CNI_CONF_DIR }}, type: DirectoryOrCreate}}
        - {name: keys, hostPath: {path: {{ .Values.OVN_IPSEC_KEY_DIR }}, type: DirectoryOrCreate}}
