# OVN's databases without TLS, as Kube-OVN has them by default: for a takeover of such a cluster. docs/operations/security.md says who can
# reach them then.
networking: {ENABLE_SSL: false}
