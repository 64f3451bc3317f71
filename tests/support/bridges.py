"""A bridge on the lab's second network, for tests that use that network without a ProviderNetwork."""

from ovnbridge_lab import Lab


async def add_external_bridge(lab: Lab, node: str) -> None:
    """Create `br-ex` on a node, with `eth1` as its port."""
    settings = ("set", "bridge", "br-ex", f"datapath_type={lab.options.datapath_type}", "fail_mode=standalone")
    await lab.vsctl(
        node, "--may-exist", "add-br", "br-ex", "--", *settings, "--", "--may-exist", "add-port", "br-ex", "eth1"
    )
    await lab.node_exec(node, "ip", "link", "set", "br-ex", "up")
