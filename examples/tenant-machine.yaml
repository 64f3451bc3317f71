# A KubeVirt virtual machine in a team's network, with a public address. It needs a TenantNetwork in its namespace,
# such as that of examples/tenant-vpc.yaml. See docs/guide/tenant-connections.md.
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: shell
  namespace: store
spec:
  runStrategy: Always
  template:
    spec:
      domain:
        memory:
          guest: 128Mi
        devices:
          interfaces:
            - name: default
              binding:
                name: managedtap
      networks:
        - name: default
          pod: {}
      volumes:
        - name: root
          containerDisk:
            image: quay.io/kubevirt/cirros-container-disk-demo
---
apiVersion: ovnbridge.io/v1alpha1
kind: PublicAddress
metadata:
  name: shell
  namespace: store
spec:
  target:
    kind: VirtualMachine
    name: shell
