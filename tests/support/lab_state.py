"""Records the state of a new lab, and returns a used lab to it."""

from __future__ import annotations

import asyncio
import contextlib
import re
from typing import NamedTuple

from ovnbridge_lab.client import ApiError

from ovnbridge.model.resource import Resource
from tests.support.waiting import until

_LEFT_TO_THE_PRODUCT = ("Lease", "NodeMessage")
_NETWORK = "ip -brief address; ip route show table all; ip -6 route show table all; ip rule; ip -6 rule"
_IGNORED = re.compile(r"mirror0|^(anycast|local) fe80::")
"""An agent keeps the interface when the last mirror ends. The routes appear after duplicate address detection."""
_FORGET_PEERS = "ip neighbour flush all; conntrack --flush"


class Unrestorable(Exception):
    """A lab differs from a new one in something that `restore` does not undo."""


class LabState(NamedTuple):
    resources: list[Resource]
    objects: dict
    """By resource, namespace and name."""
    surroundings: dict[str, set[str]]
    """Lines that describe everything else, by its name."""


async def record(lab):
    await lab.settle()
    resources = await _resources(lab)
    return LabState(resources, await _objects(lab, resources), await _surroundings(lab))


async def restore(lab, state):
    """Undo the changes to the objects, and wait until OVN and the nodes have followed. Raises Unrestorable."""
    if stopped := [one["name"] for one in (await lab.status())["components"] if one["state"] != "running"]:
        raise Unrestorable(f"{', '.join(stopped)} does not run")
    if added := set(await _resources(lab)) - set(state.resources):
        raise Unrestorable(f"it has the CRDs of {', '.join(resource.kind for resource in added)}")
    await _revert_edits(lab, state)
    await _delete_new_objects(lab, state)
    await lab.settle()
    for name, lines in (await _surroundings(lab)).items():
        if difference := lines ^ state.surroundings[name]:
            raise Unrestorable(f"{name} differs in {sorted(difference)}")
    await _forget_peers(lab)


async def _resources(lab):
    client = await lab.client()
    groups = (await client.request("GET", "/apis"))["groups"]
    paths = ["/api/v1", *(f"/apis/{group['preferredVersion']['groupVersion']}" for group in groups)]
    resources = []
    for listing in await asyncio.gather(*(client.request("GET", path) for path in paths)):
        group, _, version = listing["groupVersion"].rpartition("/")
        listable = (entry for entry in listing["resources"] if "list" in entry["verbs"])
        resources += [Resource(group, version, one["name"], one["kind"], one["namespaced"]) for one in listable]
    return [one for one in resources if one.kind not in (*_LEFT_TO_THE_PRODUCT, "CustomResourceDefinition")]


async def _objects(lab, resources):
    lists = await asyncio.gather(*map(lab.items, resources))
    return {
        (resource, item["metadata"].get("namespace", ""), item["metadata"]["name"]): item
        for resource, items in zip(resources, lists)
        for item in items
    }


def _editable(obj):
    return obj["metadata"].get("labels"), obj["metadata"].get("annotations"), obj.get("spec")


def _merge_patch(actual, wanted):
    """Return the patch of RFC 7386 that turns one value into another."""
    if not (isinstance(actual, dict) and isinstance(wanted, dict)):
        return wanted
    keys = (key for key in {**actual, **wanted} if actual.get(key) != wanted.get(key))
    return {key: _merge_patch(actual.get(key), wanted.get(key)) for key in keys}


async def _revert_edits(lab, state):
    client = await lab.client()
    current = await _objects(lab, list({resource for resource, _, _ in state.objects}))
    for key, original in state.objects.items():
        if key[0].kind == "Event":
            continue
        if key not in current:
            raise Unrestorable(f"{key[0].kind} {key[2]} is gone")
        if _editable(current[key]) != _editable(original):
            labels, annotations, spec = map(_merge_patch, _editable(current[key]), _editable(original))
            await client.patch(*key, {"metadata": {"labels": labels, "annotations": annotations}, "spec": spec})


async def _delete_new_objects(lab, state):
    """The webhook denies the deletion of what is in use, and a controller recreates what it owns. So this repeats."""
    client = await lab.client()
    left = []

    async def are_gone():
        nonlocal left
        resources = list({resource for resource, _, _ in left}) or state.resources
        left = [key for key in await _objects(lab, resources) if key not in state.objects]
        for key in left:
            if key[0].kind != "IP":  # The controller must release each address itself.
                with contextlib.suppress(ApiError):
                    await client.delete(*key, grace=0)
        await asyncio.sleep(0.1 if left else 0)
        return not left and resources is state.resources

    try:
        await until(are_gone, timeout=30)
    except TimeoutError:
        raise Unrestorable(f"these stay: {[f'{resource.kind} {name}' for resource, _, name in left]}") from None


async def _surroundings(lab):
    async def network(machine):
        lines = (await lab.node_exec(machine, "sh", "-c", _NETWORK)).stdout.splitlines()
        return machine, {line for line in lines if not _IGNORED.search(line)}

    networks = await asyncio.gather(*map(network, ("fabric", "outside", *lab.node_names)))
    return {"NB": set((await lab.nbctl("show")).splitlines()), **dict(networks)}


async def _forget_peers(lab):
    """The next test may give an address to another MAC address, and send from a port that was in use."""
    await asyncio.gather(
        *(lab.node_exec(machine, "sh", "-c", _FORGET_PEERS) for machine in ("fabric", "outside", *lab.node_names)),
        *(lab.appctl(node, "ovs-vswitchd", "dpctl/flush-conntrack") for node in lab.node_names),
        lab.sbctl("--all", "destroy", "MAC_Binding"),
    )
