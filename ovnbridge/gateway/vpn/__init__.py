"""The gateway of a TenantVPN (`compile/tenants/vpn`). `pod` is the program in its pods, and `agent` reports on them."""
