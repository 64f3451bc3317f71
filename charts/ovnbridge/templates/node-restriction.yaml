{{- /* RBAC cannot limit an agent to its own Node, so this policy does, as NodeRestriction does for kubelets.
       Since Kubernetes 1.30, the API server passes the node of the pod whose token is used.
       ovnbridge/webhook/restriction.py has the same rules for 1.29. */ -}}
{{- include "values" . -}}
{{- if and (eq .Values.derived.restriction "policy") .Values.derived.modes.network }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kube-ovn-cni
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      {{- include "restriction.agentRules" . | nindent 6 }}
  matchConditions:
    - name: agent
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:kube-ovn-cni'
  variables:
    - name: node
      expression: request.userInfo.extra[?'authentication.kubernetes.io/node-name'][0].orValue('')
  validations:
    - expression: variables.node != ''
      message: this token is not bound to a pod on a node
    - expression: request.resource.resource != 'nodes' || request.name == variables.node
      messageExpression: "'the agent of node ' + variables.node + ' may write to its own Node only'"
    - expression: request.resource.resource != 'events' || object.?source.host.orValue('') == variables.node
      messageExpression: "'events of the agent of node ' + variables.node + ' must have that node in source.host'"
    # An agent cannot change an allocation. It records its node when it starts the pod, as after a live migration.
    - expression: >-
        request.resource.resource != 'ips' || oldObject != null &&
        object.spec.?nodeName.orValue('') == variables.node &&
        {{- range list "podName" "namespace" "subnet" "ipAddress" "v4IpAddress" "v6IpAddress" "macAddress" "podType" }}
        object.spec.?{{ . }} == oldObject.spec.?{{ . }} &&
        {{- end }}
        object.metadata.?finalizers == oldObject.metadata.?finalizers &&
        object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
        object.metadata.?labels[?'ovn.kubernetes.io/ip_reserved'] == oldObject.metadata.?labels[?'ovn.kubernetes.io/ip_reserved']
      messageExpression: "'the agent of node ' + variables.node + ' may only record its own node in an IP object'"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kube-ovn-cni
spec:
  policyName: kube-ovn-cni
  validationActions: [Deny]
{{- end }}
{{- if and (eq .Values.derived.restriction "policy") .Values.derived.modes.databases (not .Values.derived.modes.podNetwork) }}
{{ include "central.policy" (list "ovn-central" .Release.Namespace) }}
{{- end }}
