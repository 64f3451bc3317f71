{{/* Fragments that several templates share. */}}

{{- define "image" -}}
{{ .Values.derived.image }}
{{- end }}

{{/* The CIDRs that count. */}}
{{- define "stack" -}}
{{ get .Values .Values.networking.NET_STACK | toJson }}
{{- end }}

{{/* A pod of a DaemonSet. It runs on its node whatever taints the node has. */}}
{{- define "of node" -}}
tolerations: [{operator: Exists}]
{{ include "host files" . }}
{{ include "pod" . }}
{{- end }}

{{/*
A pod of a Deployment. It tolerates the taints of control-plane nodes, including the NoExecute taints that k3s, RKE2 and
Rancher use. It moves to another node when its node fails.
*/}}
{{- define "movable" -}}
tolerations:
  - {operator: Exists, effect: NoSchedule}
  - {key: CriticalAddonsOnly, operator: Exists}
  - {key: node-role.kubernetes.io/control-plane, operator: Exists}
  - {key: node-role.kubernetes.io/etcd, operator: Exists}
  - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 300}
  - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 20}
  {{- range .Values.ovnbridge.tolerations }}
  - {{ toJson . }}
  {{- end }}
{{ include "pod" . }}
{{- end }}

{{/* A pod that mounts a hostPath. The runtime does not relabel those, and SELinux denies container_t access to them. */}}
{{- define "host files" -}}
securityContext: {seLinuxOptions: {type: spc_t}}
{{- end }}

{{/* A pod that starts before the pod network exists. */}}
{{- define "pod" -}}
hostNetwork: true
enableServiceLinks: true
{{- include "pull secrets" . }}
{{- end }}

{{/* Kube-OVN's values list names, and a PodSpec lists objects. The chart accepts both. */}}
{{- define "pull secrets" -}}
{{- with .Values.global.registry.imagePullSecrets }}
imagePullSecrets:
  {{- range . }}
  - {{ kindIs "string" . | ternary (dict "name" .) . | toJson }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "container" -}}
image: {{ include "image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{/* An unprivileged container. */}}
{{- define "unprivileged" -}}
securityContext:
  runAsUser: 65534
  runAsGroup: 65534
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* How a role serves metrics and health. */}}
{{- define "scheme" -}}
{{ ternary "HTTPS" "HTTP" (eq (toString .Values.func.SECURE_SERVING) "true") }}
{{- end }}

{{/* The environment of any container: its pod, its node, and how it serves. */}}
{{- define "environment.pod" -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: POD_NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
- name: NODE_NAME
  valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
- name: POD_IP
  valueFrom: {fieldRef: {fieldPath: status.podIP}}
- name: POD_IPS
  valueFrom: {fieldRef: {fieldPath: status.podIPs}}
- {name: ENABLE_BIND_LOCAL_IP, value: {{ .Values.func.ENABLE_BIND_LOCAL_IP | quote }}}
- {name: ENABLE_SSL, value: {{ .Values.networking.ENABLE_SSL | quote }}}
{{- end }}

{{/*
The environment of a container in the host network. It adds the addresses of the API server and of OVN's databases: see
ovnbridge/ovn/members.py and ovnbridge/ovn/remotes.py. In a label selector, `key=` matches only the empty value.
*/}}
{{- define "environment" -}}
{{ include "environment.pod" . }}
{{- with .Values.ovnbridge.apiServer }}
{{- if .host }}
- {name: KUBERNETES_SERVICE_HOST, value: {{ .host | quote }}}
- {name: KUBERNETES_SERVICE_PORT, value: {{ .port | int | quote }}}
{{- else if $.Values.ovnbridge.kubeProxyReplacement }}
{{- fail "ovnbridge.kubeProxyReplacement needs ovnbridge.apiServer.host: the API server's address without a Service" }}
{{- end }}
{{- end }}
{{- if .Values.derived.modes.tenant }}
- {name: OVN_DB_EXTERNAL, value: "true"}
- {name: OVN_NB_ADDR, value: {{ .Values.derived.remotes.nb | quote }}}
- {name: OVN_SB_ADDR, value: {{ .Values.derived.remotes.sb | quote }}}
{{- else if .Values.MASTER_NODES }}
- {name: OVN_DB_IPS, value: {{ .Values.MASTER_NODES | quote }}}
{{- else if eq .Values.ovnbridge.databases "cluster" }}
- {name: OVN_DB_NODES, value: {{ .Values.MASTER_NODES_LABEL | trimSuffix "=" | quote }}}
{{- end }}
{{- end }}

{{/* OVN's databases: TLS, unless it is switched off. */}}
{{- define "tls" -}}
{{ if eq (toString .Values.networking.ENABLE_SSL) "true" }}true{{ end }}
{{- end }}

{{/* What may write everything has the Secret, in the pods of the control plane only. Optional: they wait for it themselves,
     since a kubelet tries to mount a missing one ever more seldom. */}}
{{- define "tls.mount" -}}
{{- if include "tls" . }}
- {name: tls, mountPath: /var/run/tls, readOnly: true}
{{- end }}
{{- end }}

{{- define "tls.volume" -}}
{{- if include "tls" . }}
- {name: tls, secret: {secretName: kube-ovn-tls, defaultMode: 0444, optional: true}}
{{- end }}
{{- end }}

{{/* A node has a certificate of its own, which ovn-controller's container asks for: see ovnbridge/ovn/certificate.py. */}}
{{- define "tls.node" -}}
{{- if include "tls" . }}
- {name: tls, hostPath: {path: {{ .Values.OPENVSWITCH_DIR }}/tls, type: DirectoryOrCreate}}
{{- end }}
{{- end }}

{{/* The account of a pod that calls the API. Kube-OVN's accounts have the same names, and mount no token by default. */}}
{{- define "token" -}}
serviceAccountName: {{ . }}
automountServiceAccountToken: true
{{- end }}

{{/* A ServiceAccount with a ClusterRole. Arguments: the root context, the account, the role, its rules, the component's section. */}}
{{- define "account" -}}
{{- $account := index . 1 -}}
{{- $role := index . 2 -}}
{{- $metadata := include "metadata" (list (first .) (last .)) -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account }}
  {{- $metadata | nindent 2 }}
  namespace: {{ (index . 0).Release.Namespace }}
automountServiceAccountToken: true
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role }}
  {{- $metadata | nindent 2 }}
rules:
{{ index . 3 | trim | indent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $account }}
  {{- $metadata | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $role }}
subjects:
  - kind: ServiceAccount
    name: {{ $account }}
    namespace: {{ (index . 0).Release.Namespace }}
{{- end }}

{{/* A Role for that account in the release's namespace. The arguments are the same. */}}
{{- define "namespaced" -}}
{{- $account := index . 1 -}}
{{- $role := index . 2 -}}
{{- $metadata := include "metadata" (list (first .) (last .)) -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $role }}
  {{- $metadata | nindent 2 }}
  namespace: {{ (index . 0).Release.Namespace }}
rules:
{{ index . 3 | trim | indent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $role }}
  {{- $metadata | nindent 2 }}
  namespace: {{ (index . 0).Release.Namespace }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $role }}
subjects:
  - kind: ServiceAccount
    name: {{ $account }}
    namespace: {{ (index . 0).Release.Namespace }}
{{- end }}
