# The pods with the label app=billing leave the cluster through two gateway pods. See docs/guide/egress-gateway.md.
apiVersion: v1
kind: Namespace
metadata:
  name: billing
  labels:
    # With strict tenancy, only such a namespace can have a gateway in the default VPC.
    ovnbridge.io/network-admin: "true"
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: uplink
  namespace: billing
spec:
  config: |
    {"cniVersion": "0.3.1", "type": "macvlan", "master": "eth1", "mode": "bridge",
     "ipam": {"type": "kube-ovn", "provider": "uplink.billing",
              "server_socket": "/run/openvswitch/kube-ovn-daemon.sock"}}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: uplink
spec:
  provider: uplink.billing
  cidrBlock: 172.31.0.0/24
  gateway: 172.31.0.1
---
apiVersion: kubeovn.io/v1
kind: VpcEgressGateway
metadata:
  name: partners
  namespace: billing
spec:
  replicas: 2
  externalSubnet: uplink
  externalIPs:
    - 172.31.0.40
    - 172.31.0.41
  selectors:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: billing
      podSelector:
        matchLabels:
          app: billing
  bfd:
    enabled: true
    minRX: 300
    minTX: 300
---
apiVersion: v1
kind: Pod
metadata:
  name: invoices
  namespace: billing
  labels:
    app: billing
spec:
  containers:
    - name: web
      image: nginx
      ports:
        - containerPort: 80
