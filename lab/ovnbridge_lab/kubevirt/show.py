"""Boots the lab's VirtualMachines, migrates each between the nodes, and prints what a client lost."""

from __future__ import annotations

import statistics
from typing import NamedTuple

from ovnbridge.model.resource import POD, PUBLIC_ADDRESS, VIRTUAL_MACHINE
from ovnbridge_lab.client import ApiError
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubevirt.guest import NamespaceGuest
from ovnbridge_lab.kubevirt.launcher import host_netns, started, wait_for_phase
from ovnbridge_lab.kubevirt.machine import Machine
from ovnbridge_lab.kubevirt.qemu import QemuGuest
from ovnbridge_lab.kubevirt.traffic import watched
from ovnbridge_lab.lab import Lab


class _Client(NamedTuple):
    description: str
    netns: str
    target: str


async def show_migrations(lab: Lab, *, count: int = 2, guest: str = "qemu") -> bool:
    """Migrate every VirtualMachine `count` times. Returns whether all TCP connections survived."""
    if len(lab.node_names) < 2:
        raise LabError("a migration needs a lab with at least two nodes")
    try:
        machines = await lab.items(VIRTUAL_MACHINE)
    except ApiError:
        raise LabError("the lab has no CRDs of KubeVirt: run `ovnbridge lab kubevirt install`") from None
    if not machines:
        raise LabError("the lab has no VirtualMachine: apply one, such as examples/virtual-machine.yaml")
    good = True
    for found in machines:
        found |= {"apiVersion": VIRTUAL_MACHINE.api_version, "kind": VIRTUAL_MACHINE.kind}
        machine = Machine(lab, found, QemuGuest() if guest == "qemu" else NamespaceGuest())
        try:
            print(f"VirtualMachine {machine.namespace}/{machine.name} boots on {lab.node_names[0]} (guest: {guest})")
            await machine.start(lab.node_names[0])
            print(f"  {machine.network}")
            good &= await _migrate(lab, machine, await _client(lab, machine), count)
        finally:
            await machine.stop()
    return good


async def _client(lab: Lab, machine: Machine) -> _Client:
    """Return the outside host if all ports of a public address lead to the machine, and else a pod beside it."""
    for public in await lab.items(PUBLIC_ADDRESS, machine.namespace):
        spec = public["spec"]
        if spec.get("target") == {"kind": VIRTUAL_MACHINE.kind, "name": machine.name} and not spec.get("ports"):
            words = ("-n", machine.namespace, f"publicaddress/{public['metadata']['name']}")
            await lab.kubectl("wait", "--for=condition=Ready", *words)
            address = await lab.kubectl("get", "-o=jsonpath={.status.addresses[0]}", *words)
            return _Client(f"the outside host pings it at {address}", await host_netns(lab, "outside"), address)
    for pod in await lab.items(POD, machine.namespace):
        if "kubevirt.io" not in (pod["metadata"].get("labels") or {}) and not pod["spec"].get("hostNetwork"):
            running = await wait_for_phase(lab, pod, "Running")
            name, node = running["metadata"]["name"], running["spec"]["nodeName"]
            netns = (await started(lab, running)).netns
            return _Client(f"pod {name} on {node} pings it", netns, machine.address)
    raise LabError(f"namespace {machine.namespace} has no pod that could send traffic to its machine: create one")


async def _migrate(lab: Lab, machine: Machine, client: _Client, count: int) -> bool:
    print(f"  {client.description} every 10 ms, and keeps a TCP connection busy")
    added, broken = [], 0
    for number in range(1, count + 1):
        node = lab.node_names[number % len(lab.node_names)]
        async with watched(client.netns, client.target) as traffic:
            pause = await machine.migrate(node) or 0.0
        added.append(traffic.silence - pause)
        broken += bool(traffic.broken)
        print(
            f"  to {node}: TCP {traffic.broken or 'kept'}, {traffic.lost} of {traffic.sent} pings lost,"
            f" {traffic.duplicates} duplicates, longest silence {traffic.silence:.2f} s, guest paused {pause:.2f} s"
        )
    if added:
        median = f"median silence beyond the guest's pause {statistics.median(added):.2f} s"
        print(f"  {count} migrations, {broken} broken connections, {median}")
    return not broken
