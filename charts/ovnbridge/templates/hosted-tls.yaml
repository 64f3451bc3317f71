{{- /* A management cluster has no controller that would issue the databases' certificates. The administrator copies this
       Secret to the tenant cluster, whose controller signs the nodes' certificates with `nodes-key`. An upgrade keeps the
       content, and the chart leaves out a Secret that belongs to something else. */ -}}
{{- include "values" . -}}
{{- if and (not .Values.derived.modes.network) (include "tls" .) }}
{{- $namespace := include "hosted.namespace" . }}
{{- $present := lookup "v1" "Secret" $namespace "kube-ovn-tls" }}
{{- if or (not $present) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $present) .Release.Name) }}
{{- $data := $present.data | default dict }}
{{- if not $data.cert }}
{{- $authority := genCA "ovnbridge-ovn-ca" 3650 }}
{{- $certificate := genSignedCert "ovn" nil nil 3650 $authority }}
{{- $data = dict "cacert" (b64enc $authority.Cert) "cert" (b64enc $certificate.Cert) "key" (b64enc $certificate.Key) }}
{{- end }}
{{- if not (get $data "nodes-key") }}
{{- $nodes := genCA "ovnbridge-node-ca" 3650 }}
{{- $data = merge (dict "nodes" (b64enc $nodes.Cert) "nodes-key" (b64enc $nodes.Key)) $data }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: kube-ovn-tls
  namespace: {{ $namespace }}
  annotations: {helm.sh/resource-policy: keep}
data: {{ toJson $data }}
{{- end }}
{{- end }}
