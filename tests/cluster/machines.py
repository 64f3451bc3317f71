"""Virtual machines in a lab that stands in for KubeVirt."""

from __future__ import annotations

import json
import uuid
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from ovnbridge_lab import Lab
from ovnbridge_lab.kubevirt.guest import NamespaceGuest
from ovnbridge_lab.kubevirt.machine import Machine

from ovnbridge.model.resource import VIRTUAL_MACHINE
from tests.support.manifests import ovn
from tests.support.waiting import until

MANAGED_TAP = {"binding": {"name": "managedtap"}}


@asynccontextmanager
async def running(
    lab: Lab, guest: Any = None, subnet: str = "machines", interface: dict[str, Any] = MANAGED_TAP
) -> AsyncIterator[Machine]:
    name = f"vm-{uuid.uuid4().hex[:5]}"
    spec = {"domain": {"devices": {"interfaces": [{"name": "x", **interface}]}}, "networks": [{"name": "x", "pod": {}}]}
    template = {"metadata": {"labels": {"machine": name}, "annotations": ovn(logical_switch=subnet)}, "spec": spec}
    made = {"metadata": {"name": name, "namespace": "default"}, "spec": {"template": template}}
    machine = Machine(lab, await (await lab.client()).create(VIRTUAL_MACHINE, made), guest or NamespaceGuest())
    try:
        await machine.start("node1")
        yield machine
    finally:
        await machine.stop()
        await lab.kubectl("delete", "vm", name)


async def settled_on(lab: Lab, machine: Machine, node: str) -> None:
    """Wait until the port requests only this node, and the IP object names it."""
    name = f"{machine.name}.default"
    found = json.loads(await lab.kubectl("get", "node", node, "-o", "json"))
    chassis = found["metadata"]["annotations"]["ovn.kubernetes.io/chassis"]

    async def done() -> bool:
        options = (await lab.nbctl("lsp-get-options", name)).split()
        named = await lab.kubectl("get", "ip", name, "-o", "jsonpath={.spec.nodeName}")
        return (options, named) == ([f"requested-chassis={chassis}"], node)

    await until(done, f"{name} on {node}", timeout=60)
