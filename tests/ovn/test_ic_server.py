"""The shared databases of OVN-IC, run by the commands of the chart's `ovn-ic-server` on loopback addresses."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
from ovn_harness import Member, until

from ovnbridge.interconnect.state import twins
from ovnbridge.ovn.ic_server import transit_switches
from ovnbridge.pki.openssl import make_authority, make_certificate

ADDRESSES = [f"127.79.1.{number}" for number in (1, 2, 3)]


def test_the_subnets_are_those_of_kube_ovn() -> None:
    assert transit_switches("2", ["192.0.2.1"]) == {"ts": "169.254.100.0/24", "ts1": "169.254.101.0/24"}
    assert transit_switches("1", ["fd00::1", "192.0.2.1"]) == {"ts": "169.254.100.0/24,fe80:a9fe:64::/112"}


def test_an_invalid_number_of_switches_stops_the_container(tmp_path: Path) -> None:
    member = Member(tmp_path / "member", ADDRESSES[0], ADDRESSES[:1])
    member.settings = {"TS_NUM": "many"}
    done = member.ovn("ic-db", "nb")
    assert (done.returncode, "TS_NUM 'many' must be 1 to" in done.stderr) == (1, True)


def joined(member: Member) -> bool:
    status = ("cluster/status", "OVN_IC_Southbound"), ("cluster/status", "OVN_IC_Northbound")
    controls = (member.directory / f"ovn_ic_{kind}_db.ctl" for kind in ("sb", "nb"))
    asked = (
        subprocess.run(["ovs-appctl", "-T2", "-t", c, *s], capture_output=True, check=False)
        for c, s in zip(controls, status, strict=True)
    )
    return all(b"Status: cluster member" in done.stdout for done in asked)


def write_certificates(tmp_path):
    authority = make_authority()
    for place in ("server", "other-cluster"):  # Each cluster has its own certificate of the shared CA.
        (tmp_path / place).mkdir()
        for name, content in make_certificate(authority).items():
            (tmp_path / place / name).write_bytes(content)


@pytest.mark.slow
def test_three_members_with_tls_keep_the_transit_switches(tmp_path: Path) -> None:
    write_certificates(tmp_path)
    files = {"private-key": "key", "certificate": "cert", "ca-cert": "cacert"}
    login = [f"--{option}={tmp_path}/other-cluster/{name}" for option, name in files.items()]

    def ctl(kind: str, *words: str) -> subprocess.CompletedProcess[str]:
        remotes = ",".join(f"ssl:{address}:{6645 + (kind == 'sb')}" for address in ADDRESSES)
        command = [f"ovn-ic-{kind}ctl", *login, f"--db={remotes}", "--timeout=5", *words]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def switches() -> set[str]:
        return set(ctl("nb", "--bare", "--columns=name", "list", "Transit_Switch").stdout.split())

    def start(member: Member, count: int) -> None:
        member.settings = {"TS_NUM": str(count), "ENABLE_SSL": "true", "OVN_TLS_DIR": str(tmp_path / "server")}
        for kind in ("nb", "sb"):
            member.start("ic-db", kind)

    members = [Member(tmp_path / address, address, ADDRESSES) for address in ADDRESSES]
    try:
        for member in members:
            start(member, 3)
        until("all have joined", lambda: all(map(joined, members)))
        until("three switches", lambda: switches() == {"ts", "ts1", "ts2"})
        assert ctl("nb", "get", "Transit_Switch", "ts2", "external_ids:subnet").stdout == '"169.254.102.0/24"\n'
        assert ctl("nb", "ts-add", "ts7").returncode == 0
        assert ctl("sb", "create", "Availability_Zone", "name=east").returncode == 0
        for member in members:
            member.cut_power()
        for member in members[1:]:  # The first member is lost, and the others start with a lower number.
            start(member, 1)
        until("one switch beside the administrator's", lambda: switches() == {"ts", "ts7"})
        until("the zone is kept", lambda: "east" in ctl("sb", "show").stdout)
    finally:
        for member in members:
            member.cut_power()


def test_zones_with_the_same_router_uuid_are_found() -> None:
    routers = {"east": "1", "west": "1", "north": "2", "old": None, "older": None}
    south = {
        "Availability_Zone": {zone: {"name": zone} for zone in routers},
        "Route": {z: {"availability_zone": z, "external_ids": {"lr-id": r} if r else {}} for z, r in routers.items()},
    }
    assert [twins(zone, south) for zone in ("east", "north", "old")] == [["west"], [], []]
