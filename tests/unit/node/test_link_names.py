"""A provider network takes no link that OVN or another network has, and no name that Linux rejects."""

from __future__ import annotations

import pytest

from ovnbridge.node.compile.provider_network import ProviderBridge, Uplink, name_problem
from ovnbridge.node.provider.bridges import give_back
from tests.support.admission import accepted, rejected, review, validator_of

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


def test_the_bridge_has_at_most_15_characters():
    assert name_problem(Uplink("a" * 12, "eth3"), {}) == ""
    existing = {"a" * 13: ProviderBridge(f"br-{'a' * 13}", "eth3")}
    assert "a name of at most 12" in name_problem(Uplink("a" * 13, "eth3"), existing)


def test_the_webhook_rejects_a_longer_name():
    def network(name):
        return {"kind": "ProviderNetwork", "metadata": {"name": name}, "spec": {"defaultInterface": "eth1"}}

    accepted(review(validator_of(), "CREATE", network("a" * 12)))
    rejected(review(validator_of(), "CREATE", network("a" * 13)), "metadata.name", "at most 12")


def test_a_bridge_that_linux_could_not_create_is_released():
    assert give_back(ProviderBridge("br-storage-network", "lo")).endswith("moved back to lo")
