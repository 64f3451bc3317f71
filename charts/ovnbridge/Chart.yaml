apiVersion: v2
name: ovnbridge
description: A Kubernetes network on OVN. Accepts the values of Kube-OVN's v1 and v2 charts.
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.29.0-0"
