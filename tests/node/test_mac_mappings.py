"""The agent removes Kube-OVN's `ovn-chassis-mac-mappings` from a real Open vSwitch, for its own networks only."""

from __future__ import annotations

import pytest
from rig import Rig, Switch, eventually

from ovnbridge.node.compile.provider_network import ProviderBridge

KEY = "ovn-chassis-mac-mappings"
OF_KUBE_OVN = "uplink:6e:e4:7a:5b:9a:3a"
"""As Kube-OVN 1.17.0 wrote it for the ProviderNetwork `uplink`."""
OF_NEUTRON = "physnet1:02:00:00:00:00:01"


@pytest.mark.parametrize(("before", "after"), [(OF_KUBE_OVN, None), (f"{OF_NEUTRON},{OF_KUBE_OVN}", OF_NEUTRON)])
async def test_only_the_entries_of_provider_networks_go(switch: Switch, before: str, after: str | None) -> None:
    switch.vsctl("--if-exists", "del-br", "br-uplink")
    switch.vsctl("set", "Open_vSwitch", ".", f'external_ids:{KEY}="{before}"')
    async with Rig(switch) as rig:
        assert rig.local.external_ids()[KEY] == before
        rig.agent.machine.world.put("ProviderBridge", "uplink", ProviderBridge("br-uplink", "eth1"))
        rig.agent.machine.wake()
        await eventually(lambda: rig.local.external_ids().get(KEY) == after)
