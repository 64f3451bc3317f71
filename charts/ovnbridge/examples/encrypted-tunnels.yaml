# What nodes send each other through tunnels is encrypted: docs/operations/security.md.
func:
  ENABLE_OVN_IPSEC: true
