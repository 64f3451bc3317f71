{{/* What all layouts of ovn-central have in common. */}}

{{/* A container for each daemon. Arguments: the root context, whether the databases use Raft. */}}
{{- define "central.containers" -}}
{{- $root := first . }}{{ $cluster := last . }}
{{- $parts := dict "nb" 6641 "sb" 6642 "northd" 0 }}
{{- $controls := dict "nb" "ovnnb_db" "sb" "ovnsb_db" "northd" "ovn-northd" "relay" "ovnsb_relay" }}
{{- if include "tls" $root }}{{ $_ := set $parts "relay" 0 }}{{ end }}
{{- range $part, $port := $parts }}
- name: {{ $part }}
  command: [python3, -m, ovnbridge.ovn, {{ if $port }}db, {{ end }}{{ $part }}]
  {{- include "central.container" $root | nindent 2 }}
  {{- $control := printf "/run/ovn/%s.ctl" (get $controls $part) }}
  {{- include "probes.daemon" (list (include "answersOrComputes" (trimSuffix ".ctl" $control)) 50) | nindent 2 }}
  {{- if and $port $cluster }}
  {{- $name := ternary "OVN_Northbound" "OVN_Southbound" (eq $part "nb") }}
  readinessProbe:
    exec:
      command:
        - sh
        - -c
        - "ovs-appctl -T 45 -t {{ $control }} cluster/status {{ $name }} | grep -q '^Status: cluster member'"
    periodSeconds: 10
    timeoutSeconds: 50
    failureThreshold: 2
  {{- else if $port }}
  readinessProbe: {tcpSocket: {port: {{ $port }}}, periodSeconds: 3}
  {{- end }}
{{- end }}
{{- if eq (toString $root.Values.ovnbridge.monitor) "true" }}
{{- include "central.monitor" $root | nindent 0 }}
{{- end }}
{{- end }}

{{/* The init container that gives the files to the daemons' user. */}}
{{- define "central.owner" -}}
{{- $oneContainer := eq .Values.ovnbridge.centralLayout "kube-ovn" -}}
- name: owner
  {{- include "container" . | nindent 2 }}
  command: [chown, -R, "65534:65534", /etc/ovn{{ if $oneContainer }}, /run/ovn{{ end }}]
  securityContext:
    runAsUser: 0
    allowPrivilegeEscalation: false
    capabilities: {drop: [ALL], add: [CHOWN, DAC_READ_SEARCH]}
  volumeMounts: [{name: databases, mountPath: /etc/ovn}{{ if $oneContainer }}, {name: run, mountPath: /run/ovn}{{ end }}]
{{- end }}

{{/* The Services ovn-nb, ovn-sb and ovn-northd. Arguments: the root context, whether they select the leader. */}}
{{- define "central.services" -}}
{{- $root := first . }}{{ $selectsLeader := last . }}
{{- $central := get $root.Values "ovn-central" }}
{{- $section := ternary "ovn-central.hcp.service" "ovn-central.service" $root.Values.derived.modes.hcp }}
{{- $exposed := ternary $central.hcp.service $central.service $root.Values.derived.modes.hcp }}
{{- include "modes.oneOf" (list (printf "%s.type" $section) $exposed.type (list "ClusterIP" "NodePort" "LoadBalancer")) }}
{{- if and $exposed.loadBalancerIP (ne $exposed.type "LoadBalancer") }}
{{- fail (printf "%s.loadBalancerIP=%s is not supported without the type LoadBalancer" $section $exposed.loadBalancerIP) }}
{{- end }}
{{- if and $exposed.externalTrafficPolicy (eq $exposed.type "ClusterIP") }}
{{- fail (printf "%s.externalTrafficPolicy=%s is not supported with the type ClusterIP" $section $exposed.externalTrafficPolicy) }}
{{- end }}
{{- range $name, $port := dict "ovn-nb" 6641 "ovn-sb" 6642 "ovn-northd" 6643 }}
{{- /* Nothing listens behind ovn-northd. */}}
{{- $external := and (ne $exposed.type "ClusterIP") (ne $name "ovn-northd") }}
{{- $nodePort := 0 }}
{{- if and $external (eq $exposed.type "NodePort") }}{{ $nodePort = get $exposed (printf "%sNodePort" (trimPrefix "ovn-" $name)) | int }}{{ end }}
{{- $annotations := deepCopy (($root.Values.central).annotations | default dict) }}
{{- if and $external $exposed.loadBalancerIP }}
{{- $_ := set $annotations "metallb.universe.tf/allow-shared-ip" (printf "ovn-central.%s" $root.Release.Namespace) }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ $root.Release.Namespace }}
  {{- include "metadata.fields" (list ($root.Values.central).labels $annotations "") | nindent 2 }}
spec:
  {{- if $external }}
  type: {{ $exposed.type }}
  {{- range $key, $value := pick $exposed "loadBalancerIP" "externalTrafficPolicy" }}
  {{- if $value }}
  {{ $key }}: {{ quote $value }}
  {{- end }}
  {{- end }}
  {{- end }}
  selector:
    app: ovn-central
    {{- if $selectsLeader }}
    {{ $name }}-leader: "true"
    {{- end }}
  ports:
    - {name: {{ $name }}, port: {{ $port }}{{ with $nodePort }}, nodePort: {{ . }}{{ end }}}
    {{- if and (eq $name "ovn-sb") (include "tls" $root) }}
    - {name: nodes, port: 16642{{ with $nodePort }}, nodePort: {{ add1 . }}{{ end }}}
    {{- end }}
{{- end }}
{{- end }}

{{/* The `spec` of a claim. The argument is a `storage` section. */}}
{{- define "central.storage" -}}
accessModes: {{ .accessModes | default (list "ReadWriteOnce") | toJson }}
resources: {requests: {storage: {{ quote .size }}}}
{{- with .storageClassName }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The claim of OVN_CENTRAL_MODE=single. It stays when the release is deleted, as the files on a node do. */}}
{{- define "central.claim" -}}
{{- $storage := (get .Values "ovn-central").storage }}
{{- if and .Values.derived.modes.volume (not $storage.existingClaim) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: ovn-central-data
  namespace: {{ .Release.Namespace }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  {{- include "central.storage" $storage | nindent 2 }}
{{- end }}
{{- end }}

{{/* The variables by which the containers find the members. A StatefulSet's members have DNS names. */}}
{{- define "central.environment" -}}
{{- if not .Values.derived.modes.podNetwork -}}
{{ include "environment" . }}
{{- else -}}
{{ include "environment.pod" . }}
{{- if .Values.derived.modes.hcp }}
{{- /* Open vSwitch's resolver has no search domains. */}}
{{- $domain := printf "ovn-central.%s.svc.%s" .Release.Namespace (.Values.clusterDomain | default "cluster.local") }}
{{- $members := list }}
{{- range until (int (get .Values "ovn-central").hcp.replicas) }}{{ $members = append $members (printf "ovn-central-%d.%s" . $domain) }}{{ end }}
- {name: OVN_DB_IPS, value: {{ join "," $members | quote }}}
- {name: DB_CLUSTER_ADDR, value: {{ printf "$(POD_NAME).%s" $domain | quote }}}
{{- end }}
{{- end }}
{{- end }}

{{/* A container that runs OVN's daemons, without its name, command and probes. */}}
{{- define "central.container" -}}
{{ include "container" . }}
{{ include "unprivileged" . }}
env:
  {{- include "central.environment" . | nindent 2 }}
  {{- if eq .Values.ovnbridge.centralLayout "kube-ovn" }}
  - {name: NODE_IPS, value: {{ .Values.MASTER_NODES | quote }}}
  - {name: OVN_NODE_CERTIFICATE, value: "true"}
  {{- end }}
  - {name: OVN_NORTHD_PROBE_INTERVAL, value: {{ .Values.networking.OVN_NORTHD_PROBE_INTERVAL | int | quote }}}
  - {name: OVN_NORTHD_N_THREADS, value: {{ .Values.networking.OVN_NORTHD_N_THREADS | int | quote }}}
  {{- include "extraEnv" (list . "central") | indent 2 }}
resources: {{ include "resources" (list . "ovn-central") }}
volumeMounts:
  - {name: run, mountPath: /run/ovn}
  - {name: tmp, mountPath: /tmp}
  - {name: databases, mountPath: /etc/ovn}
  {{- include "tls.mount" . | indent 2 }}
{{- end }}

{{- define "central.monitor" -}}
- name: {{ include "containerName" (list . "monitor" "kube-ovn-monitor") }}
  {{- include "container" . | nindent 2 }}
  command: [ovnbridge, --role=monitor]
  args:
    {{- include "flags" (list . "monitor") | nindent 4 }}
  {{- include "unprivileged" . | nindent 2 }}
  env:
    {{- include "central.environment" . | nindent 4 }}
    {{- include "extraEnv" (list . "monitor") | indent 4 }}
  resources: {{ include "resources" (list . "kube-ovn-monitor") }}
  {{- include "probes.role" (list . (include "port" (list . "monitor" 10661))) | nindent 2 }}
  volumeMounts:
    - {name: run, mountPath: /run/ovn}
    - {name: tmp, mountPath: /tmp}
    - {name: databases, mountPath: /etc/ovn, readOnly: true}
    {{- include "tls.mount" . | indent 4 }}
{{- end }}

{{/* In Kube-OVN's layout the sockets are on the host, where other pods find them. */}}
{{- define "central.volumes" -}}
{{- if eq .Values.ovnbridge.centralLayout "kube-ovn" -}}
- {name: run, hostPath: {path: /run/ovn, type: DirectoryOrCreate}}
{{- else -}}
- {name: run, emptyDir: {medium: Memory}}
{{- end }}
- {name: tmp, emptyDir: {}}
{{- if .Values.derived.modes.volume }}
- {name: databases, persistentVolumeClaim: {claimName: {{ (get .Values "ovn-central").storage.existingClaim | default "ovn-central-data" | quote }}}}
{{- else if not .Values.derived.modes.hcp }}
- {name: databases, hostPath: {path: {{ .Values.OVN_DIR }}, type: DirectoryOrCreate}}
{{- end }}
{{- include "tls.volume" . }}
{{- end }}

{{/* At most one pod on a node. The argument is the value of the label `app`. */}}
{{- define "central.apart" -}}
podAntiAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    - {labelSelector: {matchLabels: {app: {{ . }}}}, topologyKey: kubernetes.io/hostname}
{{- end }}

{{/* The admission policy of the members' account. Arguments: its name, the members' namespace. */}}
{{- define "central.policy" -}}
{{- $name := first . }}{{ $namespace := last . -}}
---
# The permission to patch pods would also allow a change of any pod's image in this namespace.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [pods]}
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ $namespace }}}}
  matchConditions:
    - name: database-member
      expression: request.userInfo.username == 'system:serviceaccount:{{ $namespace }}:ovn-central'
  validations:
    - expression: >-
        oldObject.metadata.?labels.?app.orValue('') in ['ovn-central', 'ovn-ic-server'] &&
        object.spec == oldObject.spec &&
        object.metadata.?annotations == oldObject.metadata.?annotations &&
        object.metadata.labels.all(key, key.endsWith('-leader') || oldObject.metadata.labels[?key] == optional.of(object.metadata.labels[key])) &&
        oldObject.metadata.labels.all(key, key in object.metadata.labels)
      message: a member of OVN's databases may only set the leader labels of the members' pods
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
