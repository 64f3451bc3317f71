{{- include "values" . -}}
{{- if .Values.derived.modes.network -}}
{{- $port := include "port" (list . "controller" 10660) -}}
{{- $stack := include "stack" . | fromJson -}}
{{- $rules := .Files.Get "files/controller-namespace-rules.yaml" -}}
{{- if .Values.ovnbridge.ipsecIssuer -}}
  {{- if ne (toString .Values.func.ENABLE_OVN_IPSEC) "true" }}{{ fail "ovnbridge.ipsecIssuer needs func.ENABLE_OVN_IPSEC: true" }}{{ end -}}
  {{- $rules = printf "%s- {apiGroups: [cert-manager.io], resources: [certificaterequests], verbs: [create, get, delete]}" $rules -}}
{{- end -}}
{{ include "account" (list . "ovn" "system:ovn" (.Files.Get "files/controller-rules.yaml") "controller") }}
---
{{ include "namespaced" (list . "ovn" "ovn-leases" $rules "controller") }}
---
apiVersion: v1
kind: Service
metadata:
  name: kube-ovn-controller
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "controller" "kube-ovn-controller") | nindent 2 }}
spec:
  selector: {app: kube-ovn-controller}
  ports: [{name: metrics, port: {{ $port }}}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kube-ovn-controller
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "controller" "kube-ovn-controller") | nindent 2 }}
spec:
  replicas: {{ .Values.derived.controllers }}
  {{- /* A new pod needs the host port of the old one. A rollout needs only one available replica, so it also finishes while
         other replicas are Pending. */}}
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: {{ max 1 (sub .Values.derived.controllers 1) }}}}
  selector: {matchLabels: {app: kube-ovn-controller}}
  template:
    metadata:
      {{- include "metadata.pod" (list $ (list "controller") "kube-ovn-controller") | nindent 6 }}
    spec:
      {{- include "movable" . | nindent 6 }}
      priorityClassName: system-cluster-critical
      {{- include "token" "ovn" | nindent 6 }}
      affinity:
        {{- include "masters" (list . "controller") | nindent 8 }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {labelSelector: {matchLabels: {app: kube-ovn-controller}}, topologyKey: kubernetes.io/hostname}
      containers:
        - name: {{ include "containerName" (list . "controller" "kube-ovn-controller") }}
          {{- include "container" . | nindent 10 }}
          command: [ovnbridge, --role=controller]
          args:
            - --default-ls={{ .Values.networking.DEFAULT_SUBNET }}
            - --default-cidr={{ $stack.POD_CIDR }}
            - --default-gateway={{ $stack.POD_GATEWAY }}
            - --default-gateway-check={{ .Values.func.CHECK_GATEWAY }}
            - --default-logical-gateway={{ .Values.func.LOGICAL_GATEWAY }}
            - --default-u2o-interconnection={{ .Values.func.U2O_INTERCONNECTION }}
            - --default-exclude-ips={{ .Values.networking.EXCLUDE_IPS }}
            - --cluster-router={{ .Values.networking.DEFAULT_VPC }}
            - --node-switch={{ .Values.networking.NODE_SUBNET }}
            - --node-switch-cidr={{ $stack.JOIN_CIDR }}
            - --service-cluster-ip-range={{ $stack.SVC_CIDR }}
            - --network-type={{ .Values.networking.NETWORK_TYPE }}
            - --default-provider-name={{ .Values.networking.vlan.PROVIDER_NAME }}
            - --default-interface-name={{ .Values.networking.vlan.VLAN_INTERFACE_NAME }}
            - --default-exchange-link-name={{ .Values.networking.EXCHANGE_LINK_NAME }}
            - --default-vlan-name={{ .Values.networking.vlan.VLAN_NAME }}
            - --default-vlan-id={{ .Values.networking.vlan.VLAN_ID }}
            - --enable-lb={{ ternary (not .Values.ovnbridge.cniChaining) .Values.func.ENABLE_LB (eq (toString .Values.func.ENABLE_LB) "auto") }}
            {{- if .Values.ovnbridge.cniChaining }}
            - --share-endpoints=true
            {{- end }}
            - --enable-np={{ and (not .Values.ovnbridge.cniChaining) .Values.func.ENABLE_NP }}
            - --np-enforcement={{ .Values.func.NP_ENFORCEMENT }}
            - --enable-eip-snat={{ .Values.networking.ENABLE_EIP_SNAT }}
            - --enable-external-vpc={{ .Values.func.ENABLE_EXTERNAL_VPC }}
            - --enable-ovn-ipsec={{ .Values.func.ENABLE_OVN_IPSEC }}
            {{- with .Values.ovnbridge.ipsecIssuer }}
            - --cert-manager-ipsec-cert
            - --cert-manager-issuer-name={{ . }}
            {{- end }}
            - --enable-ecmp={{ .Values.networking.ENABLE_ECMP }}
            - --enable-lb-svc={{ .Values.func.ENABLE_LB_SVC }}
            - --keep-vm-ip={{ .Values.func.ENABLE_KEEP_VM_IP }}
            - --enable-anp={{ .Values.func.ENABLE_ANP }}
            - --enable-dns-name-resolver={{ .Values.func.ENABLE_DNS_NAME_RESOLVER }}
            - --enable-live-migration-optimize={{ .Values.func.ENABLE_LIVE_MIGRATION_OPTIMIZE }}
            - --ovsdb-con-timeout={{ .Values.func.OVSDB_CON_TIMEOUT }}
            - --ovsdb-inactivity-timeout={{ .Values.func.OVSDB_INACTIVITY_TIMEOUT }}
            {{- with .Values.ovnbridge.closedCIDRs }}
            - --closed-cidrs={{ join "," . }}
            {{- end }}
            - --node-local-dns-ip={{ .Values.networking.NODE_LOCAL_DNS_IP }}
            - --skip-conntrack-dst-cidrs={{ .Values.networking.SKIP_CONNTRACK_DST_CIDRS }}
            - --non-primary-cni-mode={{ .Values.cni_conf.NON_PRIMARY_CNI }}
            - --tenancy={{ .Values.ovnbridge.tenancy }}
            - --port-security={{ .Values.ovnbridge.portSecurity }}
            {{- if ne .Values.ovnbridge.nbLayout "standard" }}
            - --nb-layout={{ .Values.ovnbridge.nbLayout }}
            {{- end }}
            {{- if ne .Values.ovnbridge.flowRecords "none" }}
            - --flow-records={{ .Values.ovnbridge.flowRecords }}
            {{- end }}
            - --image={{ include "image" . }}
            {{- include "flags" (list . "controller") | nindent 12 }}
            - --vpc-source-routes=false  # OVN as its project publishes it needs none
          {{- include "unprivileged" . | nindent 10 }}
          env:
            {{- include "environment" . | nindent 12 }}
            {{- with include "values.text" .Values.networking.KUBE_OVN_TLS_ROTATION_INTERVAL }}
            - {name: KUBE_OVN_TLS_ROTATION_INTERVAL, value: {{ quote . }}}
            {{- end }}
            {{- include "extraEnv" (list $ "controller") | indent 12 }}
          resources: {{ include "resources" (list $ "kube-ovn-controller") }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: tls, mountPath: /var/run/tls}  # it makes the certificates itself
          readinessProbe: {httpGet: {path: /readyz, port: {{ $port }}, scheme: {{ include "scheme" $ }}}, periodSeconds: 3, timeoutSeconds: 5}
          {{- include "probes.role" (list $ $port) | nindent 10 }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: tls, emptyDir: {medium: Memory}}
{{- end }}
