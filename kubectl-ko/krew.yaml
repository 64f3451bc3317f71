# `make release` adds the version, the homepage, and the archive's URL and digest, and writes the result to ko.yaml.
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: ko
spec:
  shortDescription: Inspect and repair a cluster's OVN network
  description: Runs ovn-nbctl, ovs-vsctl, tcpdump, traces and the doctor in the pods where they belong.
  platforms:
    - selector: {matchExpressions: [{key: os, operator: In, values: [darwin, linux]}]}
      files: [{from: kubectl-ko, to: .}, {from: LICENSE, to: .}]
      bin: kubectl-ko
