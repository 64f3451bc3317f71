"""Turns the lab's cluster into another one, through the API server and the KubeVirt stand-in."""

from __future__ import annotations

import asyncio
import contextlib

from ovnbridge_lab.client import ApiError
from ovnbridge_lab.kubevirt.guest import NamespaceGuest
from ovnbridge_lab.kubevirt.machine import Machine

from ovnbridge.model.resource import VIRTUAL_MACHINE
from tests.combinations import addresses
from tests.combinations.expectations import losing_rules, overridden_rules
from tests.combinations.manifests import manifests_of
from tests.combinations.model import Cluster, LostUplink, Pod
from tests.combinations.violations import CannotContinue, Symptom, Violation

_WEBHOOK_SECONDS = 20
"""The webhook has its own copy of the cluster, so it may reject an object until it has seen what that needs."""


def merge_patch(old, new):
    """Return the JSON merge patch (RFC 7386) that turns one object into another."""
    patch = {}
    for field in old.keys() | new.keys():
        before, after = old.get(field), new.get(field)
        if before == after:
            continue
        if isinstance(before, dict):
            patch[field] = merge_patch(before, after or {})
        else:
            patch[field] = after
    return patch


class Deployment:
    """`cluster` is what the API server has."""

    def __init__(self, testbed):
        self._testbed = testbed
        self._lab = testbed.lab
        self._machines = {}
        self.cluster = Cluster()

    async def write(self, wanted):
        """Send the differences without waiting for the controller. Returns the keys of the deleted objects."""
        client = await self._lab.client()
        await self._stop_machines(wanted)
        await self._set_uplinks(wanted)
        old, new = manifests_of(self.cluster), manifests_of(wanted)
        deleted = [key for key in reversed(old) if key not in new]
        for key in deleted:
            # A namespace's deletion may have removed the object already.
            with contextlib.suppress(ApiError):
                await client.delete(*key)
        may_be_rejected = losing_rules(wanted) | overridden_rules(wanted)
        self.cluster = wanted
        for key, manifest in new.items():
            if old.get(key) == manifest:
                continue
            optional = key not in old and key.name in may_be_rejected
            try:
                await self._store(key, old.get(key), manifest, 0 if optional else _WEBHOOK_SECONDS)
            except ApiError as error:
                if not optional:
                    raise CannotContinue(
                        Violation(Symptom.VALID_OBJECT_REJECTED, key.resource.kind, str(error))
                    ) from None
                self.cluster = self.cluster.remove(key.name)
        return deleted

    async def run_machines(self):
        """Start and migrate the virtual machines. This needs a running controller."""
        client = await self._lab.client()
        for wanted in self.cluster.all(Pod, machine=True):
            machine = self._machines.get(wanted.name)
            if machine is None:
                stored = await client.get(VIRTUAL_MACHINE, wanted.subnet, wanted.name)
                machine = self._machines[wanted.name] = Machine(self._lab, stored, NamespaceGuest())
                await machine.start(wanted.node)
                await self._configure_guest(machine.guest, wanted)
            elif machine.launcher.node != wanted.node:
                await machine.migrate(wanted.node)

    async def namespaces(self):
        """Return the path of the network namespace of each pod, guest, node and host."""
        paths = dict(self._testbed.namespaces)
        sandboxes = await self._lab.remote.sandboxes()
        for pod in self.cluster.all(Pod):
            if pod.machine:
                paths[pod.name] = self._machines[pod.name].guest.netns
            else:
                paths[pod.name] = self._testbed.namespace_path(sandboxes[f"{pod.subnet}/{pod.name}"]["netns"])
        return paths

    async def close(self):
        for machine in self._machines.values():
            await machine.guest.stop()

    async def _store(self, key, old, manifest, seconds):
        client = await self._lab.client()
        deadline = asyncio.get_running_loop().time() + seconds
        while True:
            try:
                if old is None:
                    return await client.create(key.resource, manifest)
                return await client.patch(*key, merge_patch(old, manifest))
            except ApiError:
                if asyncio.get_running_loop().time() > deadline:
                    raise
            await asyncio.sleep(0.1)

    async def _stop_machines(self, wanted):
        for name in [name for name in self._machines if name not in wanted]:
            await self._machines.pop(name).stop()

    async def _set_uplinks(self, wanted):
        lost_before = {fault.node for fault in self.cluster.all(LostUplink)}
        lost_now = {fault.node for fault in wanted.all(LostUplink)}
        for node in lost_before ^ lost_now:
            bridge = "nomaster" if node in lost_now else "master external"
            await self._testbed.shell("fabric", f"ip link set x-{node} {bridge}")

    async def _configure_guest(self, guest, machine):
        """Give a guest its pod's addresses and routes. The lab configures only IPv4, and knows nothing of U2O."""
        subnet = self.cluster.subnet_of(machine)
        if address := self.cluster.address_of(machine, 6):
            length = subnet.block.cidr(6).prefixlen
            await guest.run("ip", "address", "add", f"{address}/{length}", "dev", "eth0", "nodad")
        router = addresses.U2O_ROUTER if subnet.u2o else addresses.GATEWAY
        for next_hop in subnet.block.hosts(router, subnet.families):
            await guest.run("ip", "route", "replace", "default", "via", str(next_hop))
