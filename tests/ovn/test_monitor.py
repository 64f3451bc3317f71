"""The monitor: metrics of every member of a database, and memory that does not grow with what it has exported."""

from __future__ import annotations

import contextlib
import json
import re
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.ovsdb import SB_SCHEMA, Cluster, Server, directory, free_port, nbctl, sbctl, spawn
from tests.support.waiting import wait_until

PORTS = 10_000
AT_ONCE = 500


@contextlib.contextmanager
def monitor(north: str, south: str, *flags: str) -> Iterator[tuple[subprocess.Popen[bytes], int]]:
    """The process, and the port that it serves metrics on."""
    port = free_port()
    command = ("--role=monitor", f"--metrics-port={port}", "--ovs.poll-interval=0", "--kubeconfig=/nonexistent")
    addresses = (f"--ovn-nb-addr={north}", f"--ovn-sb-addr={south}")
    process = spawn(sys.executable, "-m", "ovnbridge", *command, *addresses, *flags)
    try:
        yield process, port
    finally:
        process.kill()
        process.wait()


def page(port: int) -> str:
    """What is served; nothing before it listens."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=60) as answer:
            return str(answer.read().decode())
    except OSError:
        return ""


def test_every_member_is_reported_whichever_one_leads() -> None:
    """Kube-OVN's monitor speaks for the member beside it, and its Service finds the leader's only (kube-ovn#4870)."""
    with directory() as path:
        members, south = Cluster(path), Server.standalone(path, SB_SCHEMA)
        try:
            own = members.servers[1]
            flag = f"--database.northbound.socket.control={own.control}"
            with monitor(",".join(members.remotes), south.remote, flag) as (_, port):

                def seen() -> dict[str, tuple[str, str]]:
                    form = r'ovnbridge_ovn_member_up\{db_name="OVN_Northbound",member="([^"]+)",role="(\w+)"\} (\d)'
                    return {member: (role, up) for member, role, up in re.findall(form, page(port))}

                def agree() -> bool:
                    leader = members.leader()
                    roles = {s.remote: ("leader" if s is leader else "follower", "1") for s in members.servers}
                    return seen() == {remote: roles[remote] for remote in members.remotes}

                wait_until(agree, "three members being told of", deadline=30)
                role = members.role(own)
                assert f'server_role="{role}"' in page(port)
                lost = next(server for server in members.servers if server is not own)
                lost.kill()
                wait_until(lambda: seen()[lost.remote] == ("none", "0"), "the lost member being told of", deadline=30)
        finally:
            members.stop()
            south.kill()


@pytest.mark.slow
def test_memory_stays_flat_with_ten_thousand_pods() -> None:
    """One that copies whole databases is killed for lack of memory (kube-ovn#1381)."""
    with directory() as path:
        (path / "nb").mkdir()
        (path / "sb").mkdir()
        north, south = Server.standalone(path / "nb"), Server.standalone(path / "sb", SB_SCHEMA)
        try:
            populate(north, south)
            with monitor(north.remote, south.remote) as (process, port):
                wait_until(lambda: page(port).count("kube_ovn_logical_switch_port_info{") == PORTS, "a full page", 60)
                sizes = []
                for _ in range(30):
                    page(port)
                    sizes.append(resident(process.pid))
                print(f"memory in MiB with {PORTS} ports, by scrape: {sizes}")
                # A slow refresh continues after the scrape, so only the minimum shows what the monitor keeps.
                after_warm_up = min(sizes[10:20])
                assert min(sizes[20:]) <= after_warm_up + 4
                assert max(sizes) < 200
        finally:
            north.kill()
            south.kill()


def populate(north: Server, south: Server) -> None:
    """One switch with its ports, as northd would bind them."""
    nbctl(north, "ls-add", "net")
    sbctl(south, "create", "Datapath_Binding", "tunnel_key=1", "external_ids:name=net")
    path = sbctl(south, "--bare", "--columns=_uuid", "list", "Datapath_Binding").strip()
    for start in range(0, PORTS, AT_ONCE):
        ports, bindings = [], []
        for number in range(start, start + AT_ONCE):
            high, low = divmod(number, 256)
            row = {"name": f"web-{number}", "addresses": f"02:00:00:00:{high:02x}:{low:02x} 10.16.{high}.{low}"}
            ports.append({"op": "insert", "table": "Logical_Switch_Port", "uuid-name": f"p{number}", "row": row})
            bound = {"logical_port": f"web-{number}", "datapath": ["uuid", path], "tunnel_key": number + 1}
            bindings.append({"op": "insert", "table": "Port_Binding", "row": bound})
        names = ["set", [["named-uuid", port["uuid-name"]] for port in ports]]
        join = {"op": "mutate", "table": "Logical_Switch", "where": [], "mutations": [["ports", "insert", names]]}
        transact(north, "OVN_Northbound", *ports, join)
        transact(south, "OVN_Southbound", *bindings)


def transact(server: Server, database: str, *operations: dict[str, Any]) -> None:
    command = ["ovsdb-client", "transact", server.remote, json.dumps([database, *operations])]
    answers = json.loads(subprocess.run(command, capture_output=True, text=True, check=True).stdout)
    assert [answer for answer in answers if answer and "error" in answer] == []


def resident(pid: int) -> int:
    """Memory of a process in MiB."""
    found = re.search(r"VmRSS:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text())
    assert found is not None
    return int(found[1]) // 1024
