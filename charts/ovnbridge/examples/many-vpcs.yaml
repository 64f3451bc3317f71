# For hundreds of VPCs. docs/operations/many-vpcs.md has the number of gateway nodes and the memory that they need.
ovnbridge:
  # Each node then replicates only the VPCs that it has pods or gateway ports of.
  ovnController: {monitorAll: false}
networking:
  # ovn-northd writes large transactions, and SB answers no probe meanwhile.
  OVN_NORTHD_PROBE_INTERVAL: 30000
  OVN_REMOTE_PROBE_INTERVAL: 30000
