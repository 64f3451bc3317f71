"""Compares a running cluster with a fresh start on the same objects, to show that its history left no trace.

`beginning` returns what users have written, without the controller's writes and with an empty database. By design,
these depend on history and are carried over:

- allocated addresses: IP objects, Vips, and the address annotations of pods with the list of requested ones;
- the active gateway while it is ready: `status.activateGateway`;
- the order in which a namespace lists its subnets (docs/reference/differences.md): the annotation `logical_switch`;
- whether VPCs are isolated by default, which depends on the version that created the default Vpc;
- MAC addresses of router ports and DHCP servers, which `rows` replaces with those of the fresh start;
- members of a node's group that only one of two rules adds (docs/reference/differences.md), which `rows` omits.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Mapping
from typing import Any

from ovnbridge.compile.pods.previous_cidr import CONNECTED_CIDR
from ovnbridge.engine.items import KEEP_ONLY, Member
from ovnbridge.model.names import DEFAULT_ISOLATION, ROUTED_VPCS, annotation
from ovnbridge.model.ovn import Ref
from tests.support.cluster import Api, Cluster, Json
from tests.support.memory import MemoryDatabase

_ALLOCATION = tuple(annotation(suffix, "") for suffix in ("allocated", "ip_address", "mac_address"))
_LISTED = annotation("logical_switch")
_UNORDERED = ("subnets", "vlans", "readyNodes", "notReadyNodes")


def restarted(cluster: Cluster, given: Mapping[tuple[str, str], Json]) -> Cluster:
    """Return a settled cluster started on the same objects. `given` holds the metadata and status that users wrote."""
    api = Api()
    api.objects = beginning(cluster, given)
    fresh = Cluster(api, MemoryDatabase(cluster.database.schema), cluster.options)
    fresh.run()
    publish(fresh)
    return fresh


def publish(cluster: Cluster) -> None:
    """Publish subnet usage. The controller does this on a timer, which does not run here."""
    cluster.state.reactor.allocator.publish_usage()
    cluster.run()


def beginning(cluster: Cluster, given: Mapping[tuple[str, str], Json]) -> dict[tuple[str, str], Json]:
    """Return the objects as users wrote them, with only the state that is carried over by design."""
    found = {}
    for (kind, key), stored in cluster.api.objects.items():
        now = copy.deepcopy(stored)
        if kind not in ("IP", "Vip"):
            users = given.get((kind, key), {})
            meta = {
                name: now["metadata"][name]
                for name in ("name", "namespace", "uid", "creationTimestamp", "deletionTimestamp")
                if name in now["metadata"]
            }
            meta |= {
                name: copy.deepcopy(users.get("metadata", {}).get(name) or {}) for name in ("annotations", "labels")
            }
            meta["annotations"] |= {
                k: v for k, v in (now["metadata"].get("annotations") or {}).items() if _stands(kind, k)
            }
            status = copy.deepcopy(users.get("status") or {})
            if kind == "Subnet":
                status = {"activateGateway": now.get("status", {}).get("activateGateway", "")}
            now = {"kind": kind, "metadata": meta, "spec": now.get("spec", {}), "status": status}
        found[kind, key] = now
    return found


def _stands(kind: str, name: str) -> bool:
    if kind == "Pod":
        return name.endswith((*_ALLOCATION, ".ovnbridge.io/requested", ".ovnbridge.io/u2o-gateway"))
    return (kind, name) in (("Namespace", _LISTED), ("Vpc", DEFAULT_ISOLATION), ("Vpc", ROUTED_VPCS))


def statements(cluster: Cluster) -> dict[str, Any]:
    """Return each object's content in comparable form, with DHCP row UUIDs and unordered lists normalised."""
    found = {}
    for (kind, key), obj in cluster.api.objects.items():
        meta = obj["metadata"]
        status = dict(obj.get("status") or {})
        status |= {name: bool(status[name]) for name in ("dhcpV4OptionsUUID", "dhcpV6OptionsUUID") if name in status}
        status |= {name: sorted(status[name]) for name in _UNORDERED if isinstance(status.get(name), list)}
        if "conditions" in status:
            status["conditions"] = sorted(status["conditions"], key=lambda c: (c["type"], c.get("node", "")))
        content = {name: meta.get(name) for name in ("annotations", "labels", "finalizers")}
        # The CIDR that a pod started with depends on when it started.
        notes = {
            name: text for name, text in (content["annotations"] or {}).items() if not name.endswith(CONNECTED_CIDR)
        }
        content["annotations"] = notes
        found[f"{kind} {key}"] = _without_zeros({**content, "spec": obj.get("spec"), "status": status})
    return found


def _without_zeros(value: Any) -> Any:
    """Remove zero values, so that an unset field equals an empty one."""
    if isinstance(value, dict):
        kept = {name: _without_zeros(v) for name, v in value.items()}
        return {name: v for name, v in kept.items() if v not in (None, "", [], {}, 0, False)}
    return value


def rows(cluster: Cluster, fresh: Cluster) -> tuple[dict[Any, Any], dict[Any, Any]]:
    """Return the rows of both clusters, with the first one's generated MACs replaced by the second's."""
    exchange: dict[str, str] = {}
    olds, news = _wanted_rows(cluster), _wanted_rows(fresh)
    for key in olds.keys() & news.keys():
        (old,), (new,) = olds[key], news[key]
        if key[0] == "Logical_Router_Port":
            exchange[old["mac"]] = new["mac"]
        if key[0] == "DHCP_Options":
            for name in ("server_mac", "server_id"):
                before, after = old["options"].get(name, ""), new["options"].get(name, "")
                if ":" in before and ":" in after:
                    exchange[before] = after
    return _exchanged(olds, exchange), _exchanged(news, {})


def _wanted_rows(cluster: Cluster) -> dict[Any, list[dict[str, Any]]]:
    """Return all rows, without their keep-only members."""
    found = cluster.memory.snapshot()
    for items in cluster.engine.desired.snapshot().values():
        for item in items:
            if isinstance(item, Member) and item.entry == KEEP_ONLY and isinstance(item.value, Ref):
                for row in found.get((item.table, item.key), ()):
                    row[item.column] -= {(item.value.table, item.value.key)}
    return found


def _exchanged(snapshot: Mapping[Any, Any], texts: Mapping[str, str]) -> dict[Any, Any]:
    return {key: [_plain(row, texts) for row in found] for key, found in snapshot.items()}


def _plain(value: Any, texts: Mapping[str, str]) -> Any:
    if isinstance(value, Mapping):
        return {k: _plain(v, texts) for k, v in value.items()}
    if isinstance(value, frozenset):
        return sorted((_plain(v, texts) for v in value), key=str)
    if isinstance(value, str):
        for old, new in texts.items():
            value = value.replace(old, new)
    return value


def differences(cluster: Cluster, fresh: Cluster, kept: Collection[Any] = ()) -> list[str]:
    """Describe the differences between the rows and objects of two clusters. Keys in `kept` may differ."""
    found = []
    for actual, theirs in (rows(cluster, fresh), (statements(cluster), statements(fresh))):
        for key in sorted({*actual, *theirs}, key=str):
            if key not in kept and actual.get(key) != theirs.get(key):
                found += [f"{key}", f"   runs:  {actual.get(key)}", f"   fresh: {theirs.get(key)}"]
    return found
