"""Starts pods in the users' namespaces, and tests that they get the subnets of before and reach what they should.

One namespace stands for all that have the same subnets. Its pods start on nodes where it has running ones, so that the
subnet is known to work there. A connection is tested only if the objects alone say whether it must open.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final, TypeAlias

from ovnbridge.kube.connection import ApiError
from ovnbridge.model import address
from ovnbridge.model.names import annotation
from ovnbridge.model.resource import POD
from ovnbridge.operations.installation import parts, preview
from ovnbridge.operations.installation.cluster import Cluster, Json, annotations_of, identity, is_ready, name_of
from ovnbridge.operations.verify import checks, manifests
from ovnbridge.operations.verify.checks import Check, Peer
from ovnbridge.operations.verify.manifests import Image
from ovnbridge.operations.verify.report import Test
from ovnbridge.operations.verify.runner import Run
from ovnbridge.probe.attempts import Attempt

_Objects: TypeAlias = Mapping[str, list[Json]]
_PREFIX: Final = "ovnbridge-verify-"
_MAX_NAMESPACES: Final = 8
_PODS_EACH: Final = 2
_ADMIN_POLICIES: Final = ("AdminNetworkPolicy", "BaselineAdminNetworkPolicy", "ClusterNetworkPolicy")
_WAYS_OUT: Final = ("vpcPeerings", "enableExternal", "staticRoutes", "policyRoutes")


class _Visitor(Peer):
    def __str__(self) -> str:
        return f"a new pod of namespace {self.namespace} on {self.node_name}"


def _subnet_of(pod: Json) -> str:
    return annotations_of(pod).get(annotation("logical_switch"), "")


def _by_name(objects: _Objects, kind: str) -> dict[str, Json]:
    return {name_of(manifest): manifest for manifest in objects.get(kind, ())}


def places(objects: _Objects, subnets: Mapping[str, list[str]]) -> dict[str, list[str]]:
    """Choose the namespaces, each with the nodes of its pods. A full subnet or pool would prove nothing."""
    with_room = {name for name, subnet in _by_name(objects, "Subnet").items() if _has_room(subnet)}
    with_pool = {name_of(one) for one in objects["Namespace"] if annotations_of(one).get(annotation("ip_pool"))}
    nodes: dict[str, set[str]] = {}
    for pod in filter(is_ready, objects["Pod"]):
        namespace = identity(pod)[1]
        if _subnet_of(pod) in with_room.intersection(subnets.get(namespace, ())) and namespace not in with_pool:
            nodes.setdefault(namespace, set()).add(pod["spec"]["nodeName"])
    first = {tuple(subnets[namespace]): namespace for namespace in sorted(nodes, reverse=True)}
    return {namespace: sorted(nodes[namespace]) for namespace in sorted(first.values())[:_MAX_NAMESPACES]}


def _has_room(subnet: Json) -> bool:
    status = subnet.get("status") or {}
    counts = ((status.get(f"v{version}usingIPs"), status.get(f"v{version}availableIPs", 0)) for version in (4, 6))
    return all(float(free) >= _PODS_EACH for used, free in counts if used)


def must_open(objects: _Objects, client: Json, server: Json) -> bool | None:
    """Return whether a connection between two new pods must open or fail. None if a rule or a route decides."""
    subnets, vpcs = _by_name(objects, "Subnet"), _by_name(objects, "Vpc")
    if not {_subnet_of(client), _subnet_of(server)} <= subnets.keys():
        return None
    specs = [subnets[_subnet_of(pod)]["spec"] for pod in (client, server)]
    routers = [vpcs.get(spec.get("vpc", ""), {}) for spec in specs]
    if specs[0].get("vpc") != specs[1].get("vpc"):
        return False if any(map(_is_unconnected, routers)) else None
    with_policy = {identity(policy)[1] for policy in objects.get("NetworkPolicy", ())}
    has_policy = any(identity(pod)[1] in with_policy for pod in (client, server))
    if has_policy or any(map(objects.get, _ADMIN_POLICIES)) or any(spec.get("acls") for spec in specs):
        return None
    is_routed = not any(spec.get("private") or spec.get("vlan") for spec in specs)
    has_policy_routes = bool(routers[0].get("spec", {}).get("policyRoutes"))
    return True if _subnet_of(client) == _subnet_of(server) or (is_routed and not has_policy_routes) else None


def _is_unconnected(vpc: Json) -> bool:
    is_custom = bool(vpc) and not (vpc.get("status") or {}).get("default")
    return is_custom and not any(map(vpc["spec"].get, _WAYS_OUT))


def _checks(objects: _Objects, peers: Sequence[Peer]) -> Iterator[Check]:
    for client, server in itertools.permutations(peers, 2):
        opens = must_open(objects, client.pod, server.pod)
        for host in server.addresses if opens is not None else ():
            if address.family(host) in map(address.family, client.addresses):
                attempt = Attempt("tcp", host, manifests.TCP_PORT)
                yield Check(checks.PODS, client, attempt, str(server), server, is_closed=not opens)


async def tests(cluster: Cluster, image: Image, subnets: Mapping[str, list[str]]) -> list[Test]:
    """Run the tests, and delete the pods. `subnets` are those that each namespace had before."""
    await _remove(cluster)
    objects = await preview.read_objects(cluster)
    nodes = _by_name(objects, "Node")
    run = Run(cluster)
    try:
        for namespace, names in places(objects, subnets).items():
            await _create(run, image, namespace, names)
        peers = [_Visitor(pod, nodes[pod["spec"]["nodeName"]]) for pod in await _started(cluster)]
        run.tests += (_test_of_start(peer, subnets[peer.namespace]) for peer in peers)
        planned = list(_checks(objects, [peer for peer in peers if peer.runs]))
        await run.check("new pods in the users' namespaces", [check for check in planned if not check.is_closed])
        await run.check("new pods of separate VPCs", [check for check in planned if check.is_closed], once=True)
    finally:
        await _remove(cluster)
    return run.tests


async def _create(run: Run, image: Image, namespace: str, nodes: list[str]) -> None:
    for number, node in zip(range(_PODS_EACH), itertools.cycle(nodes)):
        try:
            await run.cluster.put(manifests.visitor(namespace, f"{_PREFIX}{number}", node, image))
        except ApiError as error:
            if error.status not in (400, 403, 422):  # These come from a quota or an admission rule.
                raise
            run.cluster.report(f"  namespace {namespace} is not tested, because it rejects the pod: {error.message}")
            return


def _test_of_start(peer: Peer, former: list[str]) -> Test:
    name = f"{peer} starts in Subnet {' or '.join(former)}"
    subnet = _subnet_of(peer.pod)
    if subnet and subnet not in former:
        return Test(checks.START, name, "failed", f"it has got Subnet {subnet}")
    if not peer.runs:
        return Test(checks.START, name, "failed", parts.state_of(peer.pod))
    return Test(checks.START, name, "passed")


async def _pods(cluster: Cluster) -> list[Json]:
    labelled = await cluster.items(POD, "", labelSelector=manifests.LABEL)
    return [pod for pod in labelled if name_of(pod).startswith(_PREFIX)]


async def _started(cluster: Cluster) -> list[Json]:
    async def remaining() -> list[str]:
        return [parts.state_of(pod) for pod in await _pods(cluster) if not is_ready(pod)]

    with suppress(TimeoutError):
        await cluster.wait("the new pods run", remaining)
    return await _pods(cluster)


async def _remove(cluster: Cluster) -> None:
    """Delete the pods, also those of an interrupted run."""

    async def remaining() -> list[str]:
        return list(map(parts.state_of, await _pods(cluster)))

    await cluster.delete(*await _pods(cluster))
    await cluster.wait("the new pods are gone", remaining)
