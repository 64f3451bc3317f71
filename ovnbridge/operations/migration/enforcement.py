"""Decides whether a restored Kube-OVN has written the ACLs of all policies, so that the nodes may follow it again.

Its controller creates a port group first, and the ACLs of each direction later. It writes none for a NetworkPolicy
that selects no pod. It lets a node reach its pods only in a periodic task.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final, TypeAlias

from ovnbridge.compile.policies.network_policy import NETWORKS
from ovnbridge.compile.selector import matches
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kube import NetworkPolicy
from ovnbridge.model.names import annotation
from ovnbridge.model.resource import NETWORK_POLICY, POD
from ovnbridge.operations.installation import owners
from ovnbridge.operations.installation.cluster import (
    Cluster,
    Json,
    annotations_of,
    identity,
    is_running,
    labels_of,
    name_of,
    title,
)
from ovnbridge.operations.installation.hand_over import northbound
from ovnbridge.operations.installation.wire_rows import children, ids_of
from ovnbridge.ovsdb.log import WireTables

_DIRECTIONS: Final = {"Ingress": "to-lport", "Egress": "from-lport"}
_CLUSTER_WIDE: Final = {
    "anp": "adminnetworkpolicies",
    "banp": "baselineadminnetworkpolicies",
    "cnp": "clusternetworkpolicies",
}
_Written: TypeAlias = Mapping[tuple[str, str], set[str]]
"""The directions in which a port group has ACLs, by each of its external_ids."""


async def unenforced(cluster: Cluster, flags: Mapping[str, str]) -> list[str]:
    """Describe the missing ACLs. `flags` are those of Kube-OVN's controller."""
    written = _written(await northbound(cluster))
    missing: list[str] = []
    policies = await cluster.items(NETWORK_POLICY, "") if flags.get("enable-np", "true").lower() == "true" else []
    if policies:
        missing += _of_network_policies(written, policies, await cluster.items(POD, ""))
    if flags.get("enable-anp", "").lower() == "true":
        for key, plural in _CLUSTER_WIDE.items():
            for policy in await owners.all_of(cluster, "policy.networking.k8s.io", plural):
                missing += _of_cluster_policy(written, key, policy)
    return missing


def _written(tables: WireTables) -> _Written:
    written = defaultdict(set)
    for group in tables.get("Port_Group", {}).values():
        directions = {acl["direction"] for _, acl in children(tables, group, "acls", "ACL")}
        for entry in ids_of(group).items():
            written[entry].update(directions)
    return written


def _of_network_policies(written: _Written, policies: list[Json], pods: list[Json]) -> Iterator[str]:
    by_namespace = defaultdict(list)
    for pod in filter(is_running, pods):
        if annotations_of(pod).get(annotation("allocated")) == "true":
            by_namespace[identity(pod)[1]].append(pod)
    nodes = set()
    for policy in policies:
        _, namespace, name = identity(policy)
        selector = convert(policy, NetworkPolicy).spec.pod_selector
        selected = [pod for pod in by_namespace[namespace] if selector is None or matches(selector, labels_of(pod))]
        if not selected or NETWORKS in annotations_of(policy):
            continue
        nodes |= {pod["spec"]["nodeName"] for pod in selected}
        directions = written["np", f"{namespace}/{name}"] | written["np", f"{namespace}/np{name}"]  # for a first digit
        if not {_DIRECTIONS[kind] for kind in policy["spec"].get("policyTypes", ())} <= directions:
            yield f"NetworkPolicy {namespace}/{name} lacks its ACLs"
    yield from (
        f"node {node} lacks the ACLs for its probes" for node in sorted(nodes) if not written["np", f"node/{node}"]
    )


def _of_cluster_policy(written: _Written, key: str, policy: Json) -> Iterator[str]:
    wanted = {direction for kind, direction in _DIRECTIONS.items() if policy["spec"].get(kind.lower())}
    names = [prefix + name_of(policy) for prefix in ("", "anp", key)]
    if not any(wanted <= written[key, name] | written[key, name.replace("-", ".")] for name in names):
        yield f"{title(policy)} lacks its ACLs. If that lasts, delete the pods of kube-ovn-controller"
