{{/* The expressions of ovnbridge.grantRestriction, which the admission policy and the webhook of Kubernetes 1.29 share. */}}

{{/* `helm upgrade --reuse-values` from 0.4.0 lacks the value. */}}
{{- define "grants.areRestricted" -}}
{{- if ne (toString .Values.ovnbridge.grantRestriction) "false" }}true{{ end -}}
{{- end }}

{{- define "grants.isAdministrator" -}}
authorizer.group('kubeovn.io').resource('subnets').check('update').allowed()
{{- end }}

{{/* Whether a write adds, changes or removes a label or an annotation of ovnbridge.io. */}}
{{- define "grants.change" -}}
{{- range $number, $field := list "labels" "annotations" -}}
{{- if $number }} ||
{{ end -}}
has(object.metadata.{{ $field }}) && object.metadata.{{ $field }}.exists(key, key.startsWith('ovnbridge.io/') &&
(oldObject == null || oldObject.metadata.?{{ $field }}[?key] != object.metadata.?{{ $field }}[?key])) ||
oldObject != null && has(oldObject.metadata.{{ $field }}) && oldObject.metadata.{{ $field }}.exists(key,
key.startsWith('ovnbridge.io/') && !object.metadata.?{{ $field }}[?key].hasValue())
{{- end -}}
{{- end }}

{{- /* Globalnet writes a Service's external IP before the object that grants it. Any tenant can give an account this name. */ -}}
{{- define "grants.isGlobalnet" -}}
request.userInfo.username.endsWith(':submariner-globalnet') && authorizer.group('').resource('services').check('create').allowed()
{{- end -}}
