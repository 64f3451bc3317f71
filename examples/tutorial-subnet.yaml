# A subnet for the namespace of tutorial-app.yaml. See docs/tutorial.md.
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: store
spec:
  cidrBlock: 10.80.0.0/24
  namespaces:
    - store
  natOutgoing: true
