"""A provider network takes no link that OVN or another network has."""

from __future__ import annotations

import pytest

from ovnbridge.node.compile.provider_network import ProviderBridge, Uplink, name_problem

BRIDGES = {"plant": ProviderBridge("br-plant", "eth1"), "swapped": ProviderBridge("eth2", "br-swapped")}


@pytest.mark.parametrize(
    ("uplink", "user"),
    [
        pytest.param(Uplink("int", "eth3"), "OVN", id="br-int"),
        pytest.param(Uplink("new", "ovn0"), "OVN", id="ovn0"),
        pytest.param(Uplink("new", "eth1", exchanged=True), "provider network plant", id="renames another's interface"),
        pytest.param(Uplink("new", "eth2", exchanged=True), "provider network swapped", id="another's bridge"),
        pytest.param(Uplink("new", "br-plant"), "provider network plant", id="a bridge as the interface"),
    ],
)
def test_a_name_in_use(uplink, user):
    assert f"is already used by {user}:" in name_problem(uplink, BRIDGES)


@pytest.mark.parametrize("uplink", [Uplink("new", "eth3"), Uplink("plant", "eth1"), Uplink("new", "eth1.10")])
def test_a_free_name_or_the_networks_own(uplink):
    assert name_problem(uplink, BRIDGES) == ""
