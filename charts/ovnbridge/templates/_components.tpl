{{/*
Settings of one component. Most of these templates take the root context and the name of the component's section in
Kube-OVN's v2 chart, such as "agent".
*/}}

{{/* The labels and annotations of an object. Optional third argument: the value of the label `app`. */}}
{{- define "metadata" -}}
{{- $section := get (first .).Values (index . 1) | default dict -}}
{{- include "metadata.fields" (list $section.labels $section.annotations (ternary (last .) "" (eq (len .) 3))) -}}
{{- end }}

{{/* The labels and annotations of a pod. Arguments: the root context, a list of sections, the value of the label `app`. */}}
{{- define "metadata.pod" -}}
{{- $labels := dict }}{{ $annotations := dict -}}
{{- range index . 1 -}}
  {{- $section := get (first $).Values . | default dict -}}
  {{- $labels = merge $labels ($section.podLabels | default dict) -}}
  {{- $annotations = merge $annotations ($section.podAnnotations | default dict) -}}
{{- end -}}
{{- include "metadata.fields" (list $labels $annotations (last .)) -}}
{{- end }}

{{- define "metadata.fields" -}}
{{- $labels := index . 0 | default dict | deepCopy -}}
{{- with index . 2 }}{{ $_ := set $labels "app" . }}{{ end -}}
{{- with $labels }}labels: {{ toJson . }}{{ end }}
{{- with index . 1 }}
annotations: {{ toJson . }}
{{- end -}}
{{- end }}

{{/* Additional entries of a container's `env`. */}}
{{- define "extraEnv" -}}
{{- range (get (first .).Values (last .) | default dict).extraEnv }}
- {{ toJson . }}
{{- end -}}
{{- end }}

{{/* A container's name. Arguments: the root context, its standard name, its name in Kube-OVN. */}}
{{- define "containerName" -}}
{{ eq (first .).Values.ovnbridge.containerNames "kube-ovn" | ternary (last .) (index . 1) }}
{{- end }}

{{/* A container's `resources`. The second argument is a section of values.yaml, such as "kube-ovn-cni". */}}
{{- define "resources" -}}
{{ pick (get (first .).Values (last .)) "requests" "limits" | toJson }}
{{- end }}

{{/* The port of metrics and health. Third argument: the role's default. */}}
{{- define "port" -}}
{{ ((get (first .).Values (index . 1) | default dict).metrics).port | default (last .) | int }}
{{- end }}

{{/* Entries of `args`: how a role serves metrics, the flags of the table `flags`, and `extraArgs`. The second argument is the role. */}}
{{- define "flags" -}}
{{- $root := first . -}}
- --secure-serving={{ $root.Values.func.SECURE_SERVING }}
{{- if ne (last .) "webhook" }}
- --enable-metrics={{ $root.Values.networking.ENABLE_METRICS }}
{{- end }}
{{- range $root.Values.derived.tlsFlags }}
- {{ quote . }}
{{- end }}
{{- range $flag, $path := get $root.Values.derived.tables.flags (last .) | default dict }}
{{- with include "values.text" (include "values.get" (list $root.Values $path) | fromJson).value }}
- {{ printf "--%s=%s" $flag . | quote }}
{{- end }}
{{- end }}
{{- range get $root.Values.ovnbridge.extraArgs (last .) | default list }}
- {{ quote . }}
{{- end }}
{{- end }}

{{/* A `nodeSelector` for Linux nodes. The argument is a map of additional labels, or nothing. */}}
{{- define "nodeSelector" -}}
{{- $labels := dict "kubernetes.io/os" "linux" -}}
{{- range $key, $value := . | default dict -}}
  {{- if not (kindIs "invalid" $value) }}{{ $_ := set $labels $key (toString $value) }}{{ end -}}
{{- end -}}
nodeSelector: {{ toJson $labels }}
{{- end }}

{{/* The same, among the nodes of `ovnbridge.nodeSelector`. Arguments: the root context, the additional labels. */}}
{{- define "networkNodes" -}}
{{ include "nodeSelector" (merge (dict) (last . | default dict) ((first .).Values.ovnbridge.nodeSelector | default dict)) }}
{{- end }}

{{/*
A `nodeAffinity` for the nodes that run the databases. A label without a value matches any value: kubeadm leaves the
control-plane label empty, and k3s and RKE2 set it to "true". The section's required terms allow additional nodes.
*/}}
{{- define "masters" -}}
{{- $given := (get (first .).Values (last .) | default dict).nodeAffinity | default dict -}}
nodeAffinity:
  {{- if or (first .).Values.derived.masterLabels $given.requiredDuringSchedulingIgnoredDuringExecution }}
  requiredDuringSchedulingIgnoredDuringExecution:
    nodeSelectorTerms:
      {{- range $key, $value := (first .).Values.derived.masterLabels }}
      - matchExpressions: [{key: {{ quote $key }}, operator: {{ if $value }}In, values: [{{ quote $value }}]{{ else }}Exists{{ end }}}]
      {{- end }}
      {{- range $given.requiredDuringSchedulingIgnoredDuringExecution }}
      - {{ toJson . }}
      {{- end }}
  {{- end }}
  {{- with $given.preferredDuringSchedulingIgnoredDuringExecution }}
  preferredDuringSchedulingIgnoredDuringExecution:
    {{- range . }}
    - {weight: {{ .weight | default 100 | int }}, preference: {{ .preference | default (omit . "weight") | toJson }}}
    {{- end }}
  {{- end }}
{{- end }}
