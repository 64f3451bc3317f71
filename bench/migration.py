"""The silence of a qemu guest in live migrations, under a ping every 10 ms and a busy TCP connection.

    python -m bench.migration [--migrations N] [--services KUBE_PROXY | --open KUBE_PROXY [--light]]

After N migrations in a row, it kills the controller in each phase, one phase a migration, and cancels one migration.
It prints one JSON line for each migration, and a summary. Times are in seconds.

With `--services`, a network namespace migrates on real nodes, while clients connect to its Services ten times a second.
It prints one line for each kind of address, in the default VPC and in a tenant network.

With `--open`, it holds connections on each path instead, in both families and on three nodes, and prints a table of
their fates. `--open lab` uses the lab's own nodes, which also run in `tools/with-kernel-datapath`. All those
connections keep two cores busy. `--light` holds only the UDP flows that measure the silence, over IPv4.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import os
import socket
import statistics
import struct
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ovnbridge_lab import Lab, Network
from ovnbridge_lab.kubevirt import paths, service_clients
from ovnbridge_lab.kubevirt.held import Result
from ovnbridge_lab.kubevirt.launcher import netns_of
from ovnbridge_lab.kubevirt.machine import PHASES, Cancelled, Machine
from ovnbridge_lab.kubevirt.objects import install
from ovnbridge_lab.kubevirt.qemu import QemuGuest
from ovnbridge_lab.kubevirt.traffic import watched

from ovnbridge.model.resource import EVENT, VIRTUAL_MACHINE
from ovnbridge.node.linux import netns

_EXAMPLE = Path(__file__).parents[1] / "examples/virtual-machine.yaml"
_ETH_P_ALL, _RARP, _IPV4 = 0x0003, 0x8035, 0x0800
_SO_TIMESTAMPNS = 35
_DUAL_STACK = Network(
    pods="10.16.0.0/16,fd00:10:16::/112",
    join="100.64.0.0/16,fd00:100:64::/112",
    services="10.96.0.0/12,fd00:10:96::/112",
)


def _capture(path: str) -> socket.socket:
    """Capture on a launcher's link to OVN. The socket keeps the first packets, with the kernel's timestamps."""
    with netns.entered(path):
        capture = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK)
        capture.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, 1)
        capture.bind(("eth0-nic", _ETH_P_ALL))
    return capture


def _packets(capture: socket.socket) -> Iterator[tuple[float, int, bool]]:
    """Yield each packet's time and EtherType, and whether the guest sent it."""
    with contextlib.suppress(BlockingIOError):
        while True:
            _, ((_, _, stamp),), _, (_, protocol, kind, *_) = capture.recvmsg(64, 64)
            seconds, nanoseconds = struct.unpack("ll", stamp)
            yield seconds + nanoseconds / 1e9, protocol, kind == socket.PACKET_OUTGOING


def _steps(capture: socket.socket) -> dict[str, float]:
    """Return the times from qemu's first RARP to the first packet for the guest, and on to the guest's answer."""
    packets = _packets(capture)
    wanted = ((_RARP, True), (_IPV4, False), (_IPV4, True))
    rarp, delivered, answered = (next((at for at, *what in packets if tuple(what) == one), None) for one in wanted)
    if rarp is None or delivered is None or answered is None:
        return {}
    return {"OVN unblocks": delivered - rarp, "guest answers": answered - delivered}


async def _migrate(lab: Lab, machine: Machine, *, kill: str = "", cancel: str = "") -> dict[str, Any]:
    async def observe(phase: str) -> None:
        if phase == "TargetReady":
            captures.append(stack.enter_context(_capture(machine.target.netns)))
        if phase == kill:
            await lab.component("controller").kill()
            await lab.component("controller").restart()
        if phase == cancel:
            raise Cancelled

    captures: list[socket.socket] = []
    (node,) = set(lab.node_names) - {machine.launcher.node}
    with contextlib.ExitStack() as stack:
        async with watched(await netns_of(lab, "machines", "client"), machine.address) as traffic:
            pause = await machine.migrate(node, observe) or 0.0
            while "," in await lab.nbctl("lsp-get-options", "database.machines"):  # The last change of the port.
                await asyncio.sleep(0.2)
            await lab.nbctl("--wait=hv", "sync")
        steps = {} if cancel else _steps(captures[0])
    times = {"silence": traffic.silence, "pause": pause, "added": traffic.silence - pause, **steps}
    result = {name: round(value, 3) for name, value in times.items()} | {"lost": traffic.lost}
    print(json.dumps({"kill": kill, "cancel": cancel, "to": node, "broken": traffic.broken, **result}), flush=True)
    return result | {"broken": bool(traffic.broken)}


def _summary(results: list[dict[str, Any]]) -> dict[str, Any]:
    columns = {name: [one[name] for one in results if name in one] for name in results[0] if name != "broken"}
    spans = {name: [min(all_), round(statistics.median(all_), 3), max(all_)] for name, all_ in columns.items()}
    return {"count": len(results), "broken": sum(one["broken"] for one in results), "least, median, most": spans}


async def _measure(count: int) -> dict[str, Any]:
    async with Lab(nodes=2) as lab:
        await install(lab, restart=True)
        await lab.apply(_EXAMPLE)
        await lab.wait_pods("machines")
        found = await (await lab.client()).get(VIRTUAL_MACHINE, "machines", "database")
        machine = Machine(lab, found, QemuGuest())
        try:
            await machine.start("node1")
            return {
                "in a row": _summary([await _migrate(lab, machine) for _ in range(count)]),
                "load": round(os.getloadavg()[0], 1),
                "controller killed": _summary([await _migrate(lab, machine, kill=phase) for phase in PHASES]),
                "cancelled": _summary([await _migrate(lab, machine, cancel="Running")]),
            }
        finally:
            await machine.stop()


async def _measure_services(count: int, kube_proxy: str) -> dict[str, Any]:
    async with Lab(nodes=2, kubernetes="real", nodes_run="containers", kube_proxy=kube_proxy) as lab:
        await install(lab, restart=True)
        await service_clients.prepare(lab)
        for network, namespace in service_clients.NAMESPACES.items():
            clients = await service_clients.migrate_under_clients(lab, namespace, count)
            for name, client in clients.items():
                counts = {"answered": len(client.answers), "refused": client.refused, "unanswered": client.unanswered}
                line = {"network": network, "address": name, "silence": round(client.silence, 2), **counts}
                print(json.dumps(line), flush=True)
        return {"kube-proxy": kube_proxy, "migrations": count, "load": round(os.getloadavg()[0], 1)}


async def _measure_open(count: int, kube_proxy: str, *, is_light: bool) -> dict[str, Any]:
    real_nodes: dict[str, Any] = {"kubernetes": "real", "nodes_run": "containers", "kube_proxy": kube_proxy}
    async with Lab(nodes=3, network=_DUAL_STACK, **({} if kube_proxy == "lab" else real_nodes)) as lab:
        await install(lab, restart=True)
        await paths.prepare(lab)
        print("| network | path | survived | reset | hung | silence, s |\n|---|---|---:|---:|---:|---:|")
        wrong: Counter[str] = Counter()
        for network, namespace in paths.NAMESPACES.items():
            async with paths.machine_in(lab, namespace) as machine:
                tallies = await paths.migrate_with_connections(lab, machine, count, is_light=is_light)
            for name, tally in tallies.items():
                cells = (network, name, *(tally.results[result] for result in Result), f"{tally.silence:.2f}")
                print(f"| {' | '.join(map(str, cells))} |", flush=True)
                faults = (one for one in tally.not_survived if "hung" in one or not tally.uses_source)
                wrong.update(f"{network}, {name}, {one}" for one in faults)
        late = [event["message"] for event in await lab.items(EVENT) if event["reason"] == "ConnectionsNotCopied"]
        load = round(os.getloadavg()[0], 1)
        return {"kube-proxy": kube_proxy, "migrations": count, "wrong": wrong, "not copied": late, "load": load}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--migrations", type=int, default=20, help="migrations in a row")
    modes = ("nftables", "iptables", "none")
    clients = parser.add_mutually_exclusive_group()
    clients.add_argument("--services", choices=modes, help="measure new connections, with this mode of kube-proxy")
    clients.add_argument("--open", choices=(*modes, "lab"), help="measure open connections, with this mode")
    parser.add_argument("--light", action="store_true", help="with --open: measure only the silence")
    arguments = parser.parse_args()
    rounds = max(1, arguments.migrations)
    if arguments.open:
        work = _measure_open(rounds, arguments.open, is_light=arguments.light)
    else:
        work = _measure_services(rounds, arguments.services) if arguments.services else _measure(rounds)
    print(json.dumps(asyncio.run(work)))
