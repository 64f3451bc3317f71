"""Boots the lab's VirtualMachines, migrates each between the nodes, and prints what a client lost."""

from __future__ import annotations

import statistics

from ovnbridge.model.resource import POD, VIRTUAL_MACHINE
from ovnbridge_lab.client import ApiError, Object
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubevirt.guest import NamespaceGuest
from ovnbridge_lab.kubevirt.launcher import netns_of, wait_for_phase
from ovnbridge_lab.kubevirt.machine import Machine
from ovnbridge_lab.kubevirt.qemu import QemuGuest
from ovnbridge_lab.kubevirt.traffic import watched
from ovnbridge_lab.lab import Lab


async def show_migrations(lab: Lab, *, count: int = 2, guest: str = "qemu") -> bool:
    """Migrate every VirtualMachine `count` times. Returns whether all TCP connections survived."""
    if len(lab.node_names) < 2 or lab.options.real_nodes:
        raise LabError("a migration needs a lab with at least two nodes and with --nodes-run stand-ins")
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
        client = await _client(lab, machine.namespace)
        try:
            print(f"VirtualMachine {machine.namespace}/{machine.name} boots on {lab.node_names[0]} (guest: {guest})")
            await machine.start(lab.node_names[0])
            print(f"  {machine.network}")
            good &= await _migrate(lab, machine, client, count)
        finally:
            await machine.stop()
    return good


async def _client(lab: Lab, namespace: str) -> Object:
    """Return the first pod of a namespace that is not a launcher."""
    for pod in await lab.items(POD, namespace):
        if "kubevirt.io" not in (pod["metadata"].get("labels") or {}) and not pod["spec"].get("hostNetwork"):
            return await wait_for_phase(lab, pod, "Running")
    raise LabError(f"namespace {namespace} has no pod that could send traffic to its machine: create one")


async def _migrate(lab: Lab, machine: Machine, client: Object, count: int) -> bool:
    name = client["metadata"]["name"]
    print(f"  pod {name} on {client['spec']['nodeName']} pings it every 10 ms, and keeps a TCP connection busy")
    sender, added, broken = await netns_of(lab, machine.namespace, name), [], 0
    for number in range(1, count + 1):
        node = lab.node_names[number % len(lab.node_names)]
        async with watched(sender, machine.address) as traffic:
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
