# Encrypts the tunnels between nodes. See docs/operations/encrypted-tunnels.md.
func:
  ENABLE_OVN_IPSEC: true
