# The fields of network-policy-api's kinds, experimental ones included. `parts` only holds what `kinds` refers to.
parts:
  - &string {type: string}
  - &strings {type: array, minItems: 1, items: *string}
  - &selector {$ref: io.k8s.apimachinery.pkg.apis.meta.v1.LabelSelector}
  - &priority {type: integer, minimum: 0, maximum: 1000}
  - &number {type: integer, minimum: 1, maximum: 65535}
  - &protocol {type: string, enum: [TCP, UDP, SCTP]}
  - &exactly-one {type: object, minProperties: 1, maxProperties: 1}
  - &list {type: array, minItems: 1}
  - &pods
    type: object
    required: [podSelector]
    properties: {namespaceSelector: *selector, podSelector: *selector}
  - &subject
    <<: *exactly-one
    properties: &selected {namespaces: *selector, pods: *pods}
  - &sources {<<: *list, items: *subject}
  - &targets
    <<: *list
    items:
      <<: *exactly-one
      properties: {<<: *selected, nodes: *selector, networks: *strings, domainNames: *strings}

  # v1alpha1
  - &ports
    <<: *list
    items:
      <<: *exactly-one
      properties:
        portNumber:
          type: object
          required: [port]
          properties: {protocol: *protocol, port: *number}
        portRange:
          type: object
          required: [start, end]
          properties: {protocol: *protocol, start: *number, end: *number}
        namedPort: *string
  - &admin-rule {name: *string, action: {type: string, enum: [Allow, Deny, Pass]}, ports: *ports}
  - &baseline-rule {name: *string, action: {type: string, enum: [Allow, Deny]}, ports: *ports}

  # v1alpha2 and v1beta1
  - &transport
    type: object
    properties:
      destinationPort:
        <<: *exactly-one
        properties:
          number: *number
          range: {type: object, required: [start, end], properties: {start: *number, end: *number}}
  - &cluster-rule
    name: *string
    action: {type: string, enum: [Accept, Deny, Pass]}
    protocols:
      <<: *list
      items:
        <<: *exactly-one
        properties: {tcp: *transport, udp: *transport, sctp: *transport, destinationNamedPort: *string}

kinds:
  policy.networking.k8s.io/v1alpha1 AdminNetworkPolicy:
    type: object
    required: [spec]
    properties:
      spec:
        type: object
        required: [priority, subject]
        properties:
          priority: *priority
          subject: *subject
          ingress:
            type: array
            items:
              type: object
              required: [action, from]
              properties: {<<: *admin-rule, from: *sources}
          egress:
            type: array
            items:
              type: object
              required: [action, to]
              properties: {<<: *admin-rule, to: *targets}
  policy.networking.k8s.io/v1alpha1 BaselineAdminNetworkPolicy:
    type: object
    required: [spec]
    properties:
      spec:
        type: object
        required: [subject]
        properties:
          subject: *subject
          ingress:
            type: array
            items:
              type: object
              required: [action, from]
              properties: {<<: *baseline-rule, from: *sources}
          egress:
            type: array
            items:
              type: object
              required: [action, to]
              properties: {<<: *baseline-rule, to: *targets}
  policy.networking.k8s.io/v1alpha2 ClusterNetworkPolicy: &cluster-policy
    type: object
    required: [spec]
    properties:
      spec:
        type: object
        required: [tier, priority, subject]
        properties:
          tier: {type: string, enum: [Admin, Baseline]}
          priority: *priority
          subject: *subject
          ingress:
            type: array
            items:
              type: object
              required: [action, from]
              properties: {<<: *cluster-rule, from: *sources}
          egress:
            type: array
            items:
              type: object
              required: [action, to]
              properties: {<<: *cluster-rule, to: *targets}
  policy.networking.k8s.io/v1beta1 ClusterNetworkPolicy: *cluster-policy
