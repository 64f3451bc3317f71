# The accounts and permissions of Kube-OVN 1.17's v1 chart, written from a description of them.
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: ServiceAccount, metadata: {name: ovn}}
  - {apiVersion: v1, kind: ServiceAccount, metadata: {name: ovn-ovs}}
  - {apiVersion: v1, kind: ServiceAccount, metadata: {name: kube-ovn-cni}}
  - {apiVersion: v1, kind: ServiceAccount, metadata: {name: kube-ovn-app}}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: {name: "system:ovn"}
    rules:
      - {apiGroups: [kubeovn.io], resources: ["*"], verbs: [create, get, list, update, patch, watch, delete]}
      - {apiGroups: [""], resources: [pods, namespaces], verbs: [get, list, patch, watch]}
      - {apiGroups: [""], resources: [nodes], verbs: [get, list, patch, update, watch]}
      - {apiGroups: [""], resources: [pods/exec], verbs: [create]}
      - {apiGroups: [k8s.cni.cncf.io], resources: [network-attachment-definitions], verbs: [get, list, watch]}
      - {apiGroups: [networking.k8s.io], resources: [networkpolicies, servicecidrs], verbs: [get, list, watch]}
      - {apiGroups: [""], resources: [configmaps, services, services/status], verbs: ["*"]}
      - {apiGroups: [monitoring.coreos.com], resources: [servicemonitors], verbs: ["*"]}
      - {apiGroups: [apps], resources: [daemonsets], verbs: [get]}
      - {apiGroups: [apps], resources: [deployments, deployments/scale], verbs: [get, list, watch, create, update, delete]}
      - {apiGroups: [apps], resources: [statefulsets], verbs: [get, list, create, delete, update]}
      - {apiGroups: [""], resources: [endpoints], verbs: [create, update, get, list, watch]}
      - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, list, watch]}
      - {apiGroups: [""], resources: [events], verbs: [create, patch, update]}
      - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create, update, patch, get, watch]}
      - {apiGroups: [kubevirt.io, policy.networking.k8s.io, metallb.io], resources: ["*"], verbs: [get, list, watch]}
      - {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
      - {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
      - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [get, list, watch]}
      - apiGroups: [certificates.k8s.io]
        resources: [certificatesigningrequests/status, certificatesigningrequests/approval]
        verbs: [update]
      - {apiGroups: [certificates.k8s.io], resources: [signers], resourceNames: [kubeovn.io/signer], verbs: [approve, sign]}
      - {apiGroups: [""], resources: [secrets], verbs: [get, create]}
      - {apiGroups: [""], resources: [secrets], resourceNames: [kube-ovn-tls], verbs: [update]}
      - {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [get]}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: {name: "system:ovn-ovs"}
    rules:
      - {apiGroups: [""], resources: [pods], verbs: [get, patch]}
      - {apiGroups: [""], resources: [services], verbs: [get]}
      - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list]}
      - {apiGroups: [apps], resources: [controllerrevisions], verbs: [get, list]}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: {name: "system:kube-ovn-cni"}
    rules:
      - {apiGroups: [kubeovn.io], resources: [subnets, vlans, provider-networks], verbs: [get, list, watch]}
      - {apiGroups: [kubeovn.io], resources: [ovn-eips, ovn-eips/status], verbs: [get, list, patch, watch]}
      - {apiGroups: [""], resources: [nodes, nodes/status, pods, services], verbs: [get, list, patch, watch]}
      - {apiGroups: [kubeovn.io], resources: [ips], verbs: [get, update]}
      - {apiGroups: [""], resources: [events], verbs: [create, patch, update]}
      - {apiGroups: [""], resources: [configmaps], verbs: [get, list, watch]}
      - {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
      - {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
      - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests], verbs: [create, get, list, watch, delete]}
      - {apiGroups: [networking.k8s.io], resources: [servicecidrs], verbs: [get, list, watch]}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: ClusterRole
    metadata: {name: "system:kube-ovn-app"}
    rules:
      - {apiGroups: [""], resources: [pods, nodes], verbs: [get, list]}
      - {apiGroups: [apps], resources: [daemonsets], verbs: [get]}
      - {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
      - {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
