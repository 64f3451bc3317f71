"""Addresses of other programs on the interface of a provider network: floating ones, and DHCP leases."""

from __future__ import annotations

import json
import subprocess
from contextlib import asynccontextmanager

import pytest
from rig import Rig, eventually, run

from ovnbridge.model.crd.underlay import ProviderNetwork, ProviderNetworkSpec
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.resource import PROVIDER_NETWORK

LEASED = "198.51.100.7"
NETWORK = ProviderNetwork(metadata=ObjectMeta(name="net1"), spec=ProviderNetworkSpec(default_interface="nic"))


@pytest.fixture
def neighbour(switch, sandboxes):
    """Another host on the link of the node's interface `nic`, which has no address."""
    host = sandboxes()
    run("ip", "link", "add", "nic", "up", "type", "veth", "peer", "name", "far", "netns", host.name)
    host.ip("address", "add", "198.51.100.1/24", "dev", "far")
    host.ip("link", "set", "far", "up")
    run("ip", "netns", "exec", host.name, "ethtool", "-K", "far", "tx", "off")  # for the userspace datapath
    yield host
    run("ip", "link", "del", "nic")


@asynccontextmanager
async def provider_network(switch):
    async with Rig(switch) as rig:
        rig.cluster.replace(PROVIDER_NETWORK, {"net1": NETWORK})
        await eventually(lambda: "net1:br-net1" in rig.local.external_ids().get("ovn-bridge-mappings", ""), timeout=60)
        yield rig
        rig.cluster.replace(PROVIDER_NETWORK, {})
        await eventually(lambda: rig.local.bridge("br-net1") is None, timeout=60)


def links_with(address):
    links = json.loads(run("ip", "-j", "address", "show", "to", address))
    return {link["ifname"] for link in links if any(link["addr_info"])}


@pytest.mark.parametrize("prefix", ["198.51.100.5/24", "2001:db8::5/128"])
async def test_a_floating_address_can_be_deleted_where_it_was_added(switch, neighbour, prefix):
    address = prefix.partition("/")[0]
    async with provider_network(switch):
        run("ip", "address", "add", prefix, "dev", "nic")
        await eventually(lambda: links_with(address) == {"nic", "br-net1"}, timeout=60)
        run("ip", "address", "del", prefix, "dev", "nic")
        await eventually(lambda: not links_with(address), timeout=60)


@pytest.fixture
def dhcp_log(neighbour, tmp_path):
    """The log of a DHCP server on the neighbour, which leases one address for four seconds."""
    settings = ("interface far", f"start {LEASED}", f"end {LEASED}", "min_lease 4", "option lease 4")
    (tmp_path / "leases").touch()
    (tmp_path / "udhcpd.conf").write_text("\n".join((*settings, f"lease_file {tmp_path}/leases\n")))
    command = ("ip", "netns", "exec", neighbour.name, "busybox", "udhcpd", "-f", tmp_path / "udhcpd.conf")
    with (tmp_path / "log").open("w") as log, subprocess.Popen(command, stdout=log, stderr=log) as server:
        yield tmp_path / "log"
        server.kill()


@pytest.mark.slow
async def test_the_agent_renews_a_lease(switch, dhcp_log):
    run("busybox", "udhcpc", "-i", "nic", "-f", "-q", "-s", "/bin/true")
    run("ip", "address", "add", f"{LEASED}/24", "dev", "nic", "valid_lft", "600", "preferred_lft", "600")
    async with provider_network(switch) as rig:
        await eventually(lambda: dhcp_log.read_text().count(f"sending ACK to {LEASED}") >= 4, timeout=60)
        assert rig.api.reasons() == ["DynamicAddressMoved"]
        assert links_with(LEASED) == {"br-net1"}


@pytest.mark.slow
async def test_a_lease_that_no_server_renews_is_reported(switch, neighbour):
    run("ip", "address", "add", f"{LEASED}/24", "dev", "nic", "valid_lft", "600", "preferred_lft", "600")
    async with provider_network(switch) as rig:
        await eventually(lambda: "LeaseNotRenewed" in rig.api.reasons(), timeout=60)
        assert links_with(LEASED) == {"br-net1"}
