# For `kubectl krew install --manifest=krew.yaml --archive=kubectl-ko.tar.gz`; the archive holds this folder.
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: ko
spec:
  version: v0.2.0
  homepage: https://github.com/ovnbridge/ovnbridge
  shortDescription: See and repair a cluster's OVN network
  description: Runs ovn-nbctl, ovs-vsctl, tcpdump, traces and the doctor in the pods where they belong.
  platforms:
    - selector: {matchExpressions: [{key: os, operator: In, values: [darwin, linux]}]}
      files: [{from: kubectl-ko, to: .}]
      bin: kubectl-ko
