{{- include "values" . -}}
{{- /* `helm test` runs `ovnbridge verify`. Its account may start any pod, so it exists only during the test. `helm template`
       would print these objects for `kubectl apply` to keep, so they are rendered only when Helm talks to a cluster. */ -}}
{{- if and .Values.derived.modes.network (lookup "v1" "Node" "" "").items -}}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded,hook-failed" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: ovnbridge-verify
  namespace: {{ .Release.Namespace }}
  annotations: {{ merge (dict "helm.sh/hook-weight" "-3") $hook | toJson }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ovnbridge-verify
  annotations: {{ merge (dict "helm.sh/hook-weight" "-2") $hook | toJson }}
rules:
  {{- .Files.Get "files/console-rules.yaml" | trim | nindent 2 }}
  - {apiGroups: [""], resources: [namespaces], verbs: [create, patch, delete]}
  - {apiGroups: [kubeovn.io], resources: [subnets], verbs: [update]}  # For a Namespace's labels of ovnbridge.io.
  - {apiGroups: [""], resources: [pods, services, serviceaccounts], verbs: [get, create]}
  - {apiGroups: [""], resources: [pods/exec, pods/proxy], verbs: [get, create]}
  - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [create]}
  - {apiGroups: [ovnbridge.io], resources: [tenantnetworks, publicaddresses, tenantvpns], verbs: [get, create, patch]}
  - {apiGroups: [rbac.authorization.k8s.io], resources: [roles, rolebindings], verbs: [get, create]}
  {{- if .Values.global.registry.imagePullSecrets }}
  - {apiGroups: [""], resources: [secrets], verbs: [get, create]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: ovnbridge-verify
  annotations: {{ merge (dict "helm.sh/hook-weight" "-1") $hook | toJson }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: ovnbridge-verify}
subjects: [{kind: ServiceAccount, name: ovnbridge-verify, namespace: {{ .Release.Namespace }}}]
---
apiVersion: v1
kind: Pod
metadata:
  name: ovnbridge-verify
  namespace: {{ .Release.Namespace }}
  annotations: {helm.sh/hook: test, helm.sh/hook-delete-policy: before-hook-creation}  # It stays for its log.
spec:
  restartPolicy: Never
  hostNetwork: true  # It must run when the pod network does not.
  enableServiceLinks: false  # They would name OVN's databases, for which this pod has no certificate.
  tolerations: [{operator: Exists}]
  nodeSelector: {kubernetes.io/os: linux}
  {{- include "pull secrets" . | nindent 2 }}
  {{- include "token" "ovnbridge-verify" | nindent 2 }}
  containers:
    - name: verify
      {{- include "container" . | nindent 6 }}
      command: [ovnbridge, verify, --namespace={{ .Release.Namespace }}]
      args: {{ .Values.ovnbridge.verifyArgs | default list | toJson }}
      {{- include "unprivileged" . | nindent 6 }}
      {{- with .Values.ovnbridge.apiServer }}
      {{- if .host }}
      env:
        - {name: KUBERNETES_SERVICE_HOST, value: {{ .host | quote }}}
        - {name: KUBERNETES_SERVICE_PORT, value: {{ .port | int | quote }}}
      {{- end }}
      {{- end }}
      volumeMounts: [{name: tmp, mountPath: /tmp}]
  volumes: [{name: tmp, emptyDir: {}}]
{{- end }}
