{{- /* The admission webhook rejects at once what the controller would report later in an event. It creates its own
       certificate, stores it in the Secret kube-ovn-webhook-serving-cert, and fills in caBundle here. While the webhook
       is unavailable, the API server stores objects without it. */ -}}
{{- include "values" . -}}
{{- if .Values.derived.modes.network -}}
{{- if eq (toString .Values.ovnbridge.webhook) "true" }}
{{- $port := .Values.ovnbridge.webhookPort | default .Values.derived.defaults.ovnbridge.webhookPort | int }}
{{- $stack := include "stack" . | fromJson }}
{{- $namespace := .Release.Namespace }}
{{ include "account" (list . "kube-ovn-webhook" "system:kube-ovn-webhook" (.Files.Get "files/webhook-rules.yaml") "validatingWebhook") }}
---
{{ include "namespaced" (list . "kube-ovn-webhook" "kube-ovn-webhook" (.Files.Get "files/webhook-secret-rules.yaml") "validatingWebhook") }}
---
apiVersion: v1
kind: Service
metadata:
  name: kube-ovn-webhook
  namespace: {{ $namespace }}
  {{- include "metadata" (list . "validatingWebhook") | nindent 2 }}
spec:
  selector: {app: kube-ovn-webhook}
  ports: [{port: 443, targetPort: {{ $port }}}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kube-ovn-webhook
  namespace: {{ $namespace }}
  {{- include "metadata" (list $ "validatingWebhook" "kube-ovn-webhook") | nindent 2 }}
spec:
  replicas: 1
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}  # its port is the node's
  selector: {matchLabels: {app: kube-ovn-webhook}}
  template:
    metadata:
      {{- include "metadata.pod" (list $ (list "validatingWebhook") "kube-ovn-webhook") | nindent 6 }}
    spec:
      {{- include "movable" . | nindent 6 }}
      priorityClassName: system-cluster-critical
      affinity:
        {{- include "masters" (list . "validatingWebhook") | nindent 8 }}
      {{- include "token" "kube-ovn-webhook" | nindent 6 }}
      containers:
        - name: {{ include "containerName" (list . "webhook" "kube-ovn-webhook") }}
          {{- include "container" . | nindent 10 }}
          command: [ovnbridge, --role=webhook]
          args:
            - --default-ls={{ .Values.networking.DEFAULT_SUBNET }}
            - --default-cidr={{ $stack.POD_CIDR }}
            - --cluster-router={{ .Values.networking.DEFAULT_VPC }}
            - --node-switch={{ .Values.networking.NODE_SUBNET }}
            - --node-switch-cidr={{ $stack.JOIN_CIDR }}
            - --service-cluster-ip-range={{ $stack.SVC_CIDR }}
            - --enable-anp={{ .Values.func.ENABLE_ANP }}
            - --enable-dns-name-resolver={{ .Values.func.ENABLE_DNS_NAME_RESOLVER }}
            - --tenancy={{ .Values.ovnbridge.tenancy }}
            - --port-security={{ .Values.ovnbridge.portSecurity }}
            {{- with .Values.ovnbridge.closedCIDRs }}
            - --closed-cidrs={{ join "," . }}
            {{- end }}
            - --port={{ $port }}
            - --health-probe-port=10663
            {{- include "flags" (list . "webhook") | nindent 12 }}
          {{- include "unprivileged" . | nindent 10 }}
          env:
            {{- include "environment" . | nindent 12 }}
            {{- include "extraEnv" (list $ "validatingWebhook") | indent 12 }}
          resources: {{ include "resources" (list $ "kube-ovn-controller") }}
          volumeMounts: [{name: tmp, mountPath: /tmp}]
          readinessProbe: {httpGet: {path: /readyz, port: 10663, scheme: {{ include "scheme" $ }}}, periodSeconds: 3, timeoutSeconds: 5}
          {{- include "probes.role" (list $ 10663) | nindent 10 }}
      volumes: [{name: tmp, emptyDir: {}}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata:
  name: kube-ovn-webhook
  {{- include "metadata" (list . "validatingWebhook") | nindent 2 }}
webhooks:
  - name: pod-ip-validating.kube-ovn.io
    rules:
      - operations: [CREATE]
        apiGroups: [apps]
        apiVersions: [v1]
        resources: [deployments, statefulsets, daemonsets]
      - operations: [CREATE]
        apiGroups: [batch]
        apiVersions: [v1]
        resources: [jobs, cronjobs]
      - operations: [CREATE]
        apiGroups: [""]
        apiVersions: [v1]
        resources: [pods]
      {{- .Files.Get "files/admission-guarded-rules.yaml" | trim | nindent 6 }}
    failurePolicy: Ignore
    admissionReviewVersions: [v1]
    sideEffects: None
    timeoutSeconds: 5
    objectSelector:
      matchExpressions:
        - key: app
          operator: NotIn
          values: [kube-ovn-webhook]
    clientConfig:
      service: {namespace: {{ $namespace }}, name: kube-ovn-webhook, path: /validating, port: 443}
  # IPs and all other custom resources that are compiled. What the controller writes, such as leases, is not reviewed.
  - name: ip-validating.kube-ovn.io
    rules:
      {{- .Files.Get "files/admission-compiled-rules.yaml" | trim | nindent 6 }}
    matchConditions:
      - name: not-the-controller
        expression: request.userInfo.username != 'system:serviceaccount:{{ $namespace }}:ovn'
    failurePolicy: Ignore
    admissionReviewVersions: [v1]
    sideEffects: None
    timeoutSeconds: 5
    clientConfig:
      service: {namespace: {{ $namespace }}, name: kube-ovn-webhook, path: /validating, port: 443}
  {{- if eq .Values.derived.restriction "webhook" }}
  {{- include "restriction.webhooks" . | nindent 2 }}
  {{- end }}
  {{- if and (include "grants.areRestricted" .) (semverCompare "<1.30.0-0" .Capabilities.KubeVersion.Version) }}
  # Kubernetes 1.29 has no admission policies. The conditions decide, so the answer is the same while the webhook is down.
  - name: grants.kube-ovn.io
    rules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [namespaces, namespaces/status, namespaces/finalize]}
    matchConditions:
      - name: changes-a-grant
        expression: >-
          {{- include "grants.change" . | nindent 10 }}
      - name: not-an-administrator
        expression: "!{{ include "grants.isAdministrator" . }}"
    failurePolicy: Fail
    admissionReviewVersions: [v1]
    sideEffects: None
    timeoutSeconds: 5
    clientConfig:
      service: {namespace: {{ $namespace }}, name: kube-ovn-webhook, path: /restricting, port: 443}
  {{- end }}
  {{- if eq .Values.ovnbridge.tenancy "strict" }}
  # kube-proxy serves the externalIPs of every stored Service, and sees an endpoint as early as the agent does.
  - name: service-validating.kube-ovn.io
    rules:
      - operations: [CREATE, UPDATE]
        apiGroups: [""]
        apiVersions: [v1]
        resources: [services]
      - operations: [CREATE, UPDATE]
        apiGroups: [discovery.k8s.io]
        apiVersions: [v1]
        resources: [endpointslices]
    matchConditions:
      - name: not-the-controller
        expression: request.userInfo.username != 'system:serviceaccount:{{ $namespace }}:ovn'
      - name: not-the-api-server
        expression: request.userInfo.username != 'system:apiserver'
      - name: not-globalnet
        expression: >-
          !({{ include "grants.isGlobalnet" . }})
      - name: chooses-addresses
        expression: >-
          request.resource.resource != 'services' || has(object.spec.externalIPs) || object.spec.type == 'LoadBalancer' ||
          has(object.metadata.annotations) &&
          object.metadata.annotations.exists(key, key.matches('[.]kubernetes[.]io/(bgp|vpc|logical_(router|switch)|(router|switch)_lb_vip)$'))
      - name: not-selected-by-kubernetes
        expression: >-
          !(request.userInfo.username in ['system:serviceaccount:kube-system:endpointslice-controller', 'system:kube-controller-manager'] &&
          object.metadata.?labels[?'endpointslice.kubernetes.io/managed-by'].orValue('') == 'endpointslice-controller.k8s.io')
    failurePolicy: Ignore
    admissionReviewVersions: [v1]
    sideEffects: None
    timeoutSeconds: 5
    clientConfig:
      service: {namespace: {{ $namespace }}, name: kube-ovn-webhook, path: /validating, port: 443}
  {{- end }}
{{- end }}
{{- end }}
