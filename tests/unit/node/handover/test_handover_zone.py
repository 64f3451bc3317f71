"""Entries that are added to a zone of a real Open vSwitch appear in its listing as they did in the source's."""

from __future__ import annotations

import contextlib
import os
import subprocess
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from ovnbridge.node.handover import zone as zone_module
from ovnbridge.node.handover.entries import missing, parsed
from ovnbridge.node.handover.zone import Zone
from ovnbridge.node.linux import commands
from tests.support import ovsdb

ZONES = {"ct-zone-guest": "7", "ct-zone-neighbour": "8"}
GUEST = ("10.16.0.5", "fd00::5")
TO_SERVICE = (
    "tcp,orig=(src=10.16.0.5,dst=10.96.0.9,sport=40000,dport=80),"
    "reply=(src=10.16.0.7,dst=10.16.0.5,sport=8080,dport=40000),zone=7,mark=2,protoinfo=(state=ESTABLISHED)"
)
TO_OTHER_BACKEND = TO_SERVICE.replace("10.16.0.7", "10.16.0.8")
FROM_BACKEND = (
    "tcp,orig=(src=10.16.0.7,dst=10.16.0.5,sport=8080,dport=40000),"
    "reply=(src=10.16.0.5,dst=10.16.0.7,sport=40000,dport=8080),zone=7,protoinfo=(state=ESTABLISHED)"
)
TO_BACKEND = (
    "tcp,orig=(src=10.16.0.5,dst=10.16.0.7,sport=40000,dport=8080),"
    "reply=(src=10.16.0.7,dst=10.16.0.5,sport=8080,dport=40000),zone=7,labels=0x5a00000000,"
    "protoinfo=(state=ESTABLISHED)"
)
TO_DNS = (
    "udp,orig=(src=fd00::5,dst=fd96::a,sport=40000,dport=53),"
    "reply=(src=fd00::7,dst=fd00::5,sport=5353,dport=40000),zone=7,mark=2"
)


@pytest.fixture(scope="module")
def daemons():
    with ovsdb.directory() as directory, pytest.MonkeyPatch.context() as patch, contextlib.ExitStack() as stack:
        patch.setenv("OVS_RUNDIR", os.fspath(directory))
        database = ovsdb.Server.standalone(directory, ovsdb.VSWITCH_SCHEMA)
        stack.callback(database.kill)
        vsctl = ("ovs-vsctl", f"--db={database.remote}", "--timeout=60")
        subprocess.run([*vsctl, "--no-wait", "init"], check=True)
        options = ("--enable-dummy=override", "--disable-system", "--pidfile", "-vconsole:off", "-vsyslog:off")
        daemon = ovsdb.spawn("ovs-vswitchd", *options, database.remote)
        stack.callback(daemon.wait)
        stack.callback(daemon.kill)
        subprocess.run(
            [*vsctl, "add-br", "br-int", "--", "set", "Bridge", "br-int", "datapath_type=netdev"], check=True
        )
        yield


def switch(zones=ZONES, *, userspace=True):
    return SimpleNamespace(userspace=userspace, bridge={"br-int": {"external_ids": zones}}.get)


@pytest.fixture
def zone(daemons):
    subprocess.run(["ovs-appctl", "dpctl/flush-conntrack"], check=True)
    return Zone(switch(), "guest")


async def copy(zone, *lines):
    """Return the zone's lines afterwards."""
    present = parsed((await zone.listing()).splitlines())
    await zone.add(list(missing(parsed(lines), present, GUEST)))
    return sorted((await zone.listing()).splitlines())


@pytest.mark.parametrize("line", [TO_SERVICE, TO_BACKEND, FROM_BACKEND, TO_DNS], ids=["mark", "label", "plain", "IPv6"])
async def test_a_copy_has_the_translation_the_mark_and_the_label(zone, line):
    assert await copy(zone, line) == [line]
    assert await Zone(switch(), "neighbour").listing() == ""


@pytest.mark.parametrize(
    ("wrong", "right"),
    [
        (FROM_BACKEND, TO_SERVICE),
        (FROM_BACKEND, TO_BACKEND),
        (TO_OTHER_BACKEND, TO_SERVICE),
        (TO_DNS.replace("fd00::7", "fd00::8"), TO_DNS),
    ],
    ids=["reversed and translated", "reversed", "other backend", "other IPv6 backend"],
)
async def test_a_wrong_entry_is_replaced_and_all_others_stay(zone, wrong, right):
    bystanders = [right.replace("40000", "40001"), right.replace("10.16.0.5", "10.16.0.6").replace("::5", "::6")]
    neighbour = Zone(switch(), "neighbour")
    before = await copy(neighbour, wrong)
    await copy(zone, wrong, *bystanders)
    assert await copy(zone, right) == sorted([right, *bystanders])
    assert (await neighbour.listing()).splitlines() == before


async def test_each_batch_is_added(zone, monkeypatch):
    monkeypatch.setattr(zone_module, "_BATCH", 2)
    lines = [TO_SERVICE.replace("40000", str(port)) for port in range(40000, 40005)]
    assert await copy(zone, *lines) == lines


async def test_the_guests_sequence_numbers_are_not_checked_against_those_of_the_copy(zone):
    subprocess.run(["ovs-appctl", "dpctl/ct-enable-tcp-seq-chk"], check=True)
    await copy(zone, TO_SERVICE)
    assert b"disabled" in subprocess.check_output(["ovs-appctl", "dpctl/ct-get-tcp-seq-chk"])


async def test_a_port_without_a_zone_does_not_get_the_whole_table():
    with pytest.raises(OSError, match="port guest has no conntrack zone"):
        await Zone(switch({"ct-zone-neighbour": "8"}), "guest").listing()


async def test_on_the_kernel_datapath_the_userspace_one_is_not_asked(monkeypatch):
    monkeypatch.setattr(commands, "ofctl", ofctl := AsyncMock())
    monkeypatch.setattr(zone_module, "appctl", appctl := AsyncMock())
    await Zone(switch(userspace=False), "guest").add(list(missing(parsed([TO_SERVICE]), [], GUEST)))
    assert (ofctl.await_count, appctl.await_count) == (1, 0)


async def test_the_kernels_zone_is_read_with_ovs_dpctl(monkeypatch):
    results = [commands.Completed(0, TO_DNS.encode(), ""), commands.Completed(1, b"", "no such datapath\n")]

    async def complete(*words):
        assert words == ("ovs-dpctl", "dump-conntrack", "system@ovs-system", "zone=7")
        return results.pop(0)

    monkeypatch.setattr(commands, "complete", complete)
    zone = Zone(switch(userspace=False), "guest")
    assert await zone.listing() == TO_DNS
    with pytest.raises(OSError, match="no such datapath"):
        await zone.listing()
