"""Tenant networks: a TenantNetwork becomes a Vpc, Subnets, OvnSnatRules and attachments, and no OVN row.

The generated objects are the record of what a network has been granted. The class is consulted only for what a network
asks for and does not have yet, so a narrower class removes nothing but imports and peerings. A part of the spec that
is invalid changes nothing, and the other parts still apply.

- `classes` validates a NetworkClass, and `existing` finds what a network has.
- `subnets` and `members` decide those two parts, and `design` joins all decisions.
- `objects` creates and updates, `removal` deletes, `succession` hands over, and `status` reports.
- `peerings` decides the peerings, `routes` writes them into the Vpc, and `peering_status` reports them.
- `public_addresses` and `vpn` compile the other two kinds. `holders` and `holder_removal` have what both need.
"""
