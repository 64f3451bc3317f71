# For hundreds of VPCs. docs/operations/many-vpcs.md has the number of gateway nodes and the memory that they need.
ovnbridge:
  # Each node then replicates only the VPCs that it has pods or gateway ports of.
  ovnController: {monitorAll: false}
  # Each VPC has one active gateway node and one standby, so a gateway node needs a third fewer rules than with two standbys.
  extraArgs: {controller: [--gateways-per-vpc=2]}
networking:
  # ovn-northd writes large transactions, and SB answers no probe meanwhile.
  OVN_NORTHD_PROBE_INTERVAL: 30000
  OVN_REMOTE_PROBE_INTERVAL: 30000
