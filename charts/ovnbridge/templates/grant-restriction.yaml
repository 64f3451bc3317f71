{{- /* Keeps a tenant from granting itself anything. The API server evaluates this itself, so it needs no webhook. */ -}}
{{- include "values" . -}}
{{- if and (include "grants.areRestricted" .) .Values.derived.modes.network (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) }}
{{- $strict := eq .Values.ovnbridge.tenancy "strict" }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ovnbridge-grants
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [namespaces, namespaces/status, namespaces/finalize]}
      {{- if $strict }}
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [services]}
      - {apiGroups: [discovery.k8s.io], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [endpointslices]}
      {{- end }}
  variables:
    - name: isAdministrator
      expression: {{ include "grants.isAdministrator" . }}
    - name: changesGrant
      expression: >-
        {{- include "grants.change" . | nindent 8 }}
  validations:
    - expression: request.resource.resource != 'namespaces' || !variables.changesGrant || variables.isAdministrator
      reason: Forbidden
      message: "labels and annotations of ovnbridge.io on a Namespace are grants: ask an administrator who may update Subnets"
    {{- if $strict }}
    # kube-proxy serves every stored external IP. For a namespace with a grant, the webhook compares the addresses.
    - expression: >-
        request.resource.resource != 'services' ||
        dyn(object).spec.?externalIPs.orValue([]).all(ip, oldObject != null && ip in dyn(oldObject).spec.?externalIPs.orValue([])) ||
        namespaceObject.metadata.?annotations[?'ovnbridge.io/external-ips'].hasValue() ||
        namespaceObject.metadata.?labels[?'ovnbridge.io/network-admin'].orValue('') == 'true' ||
        {{ include "grants.isGlobalnet" . }} ||
        variables.isAdministrator
      reason: Forbidden
      message: "this namespace may not use externalIPs: an administrator can list them in annotation ovnbridge.io/external-ips of the Namespace"
    # Nodes trust the slices with this label. Kubernetes' controllers may write the slices of any namespace.
    - expression: >-
        request.resource.resource != 'endpointslices' ||
        object.metadata.?labels[?'endpointslice.kubernetes.io/managed-by'].orValue('') != 'endpointslice-controller.k8s.io' ||
        authorizer.group('discovery.k8s.io').resource('endpointslices').check('update').allowed()
      reason: Forbidden
      message: "only Kubernetes writes the slices that it manages: change the label endpointslice.kubernetes.io/managed-by"
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ovnbridge-grants
spec:
  policyName: ovnbridge-grants
  validationActions: [Deny]
{{- end }}
