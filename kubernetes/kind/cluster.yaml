# A kind cluster without a pod network, with the chart's default CIDRs. See docs/install/distributions.md.
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
networking: {disableDefaultCNI: true, serviceSubnet: 10.96.0.0/12, podSubnet: 10.16.0.0/16}
nodes: [{role: control-plane}, {role: worker}]
