# OVN's databases without TLS, for the takeover of a cluster with Kube-OVN's default. See docs/operations/security.md.
networking: {ENABLE_SSL: false}
