"""What Kube-OVN 1.17 really wrote (`tests/data/kube-ovn`) against what we write for the same objects, from nothing.

Two ways: the objects as Kube-OVN left them and an empty database (recovery), and the users' objects alone, in the
order in which they were applied (a new cluster). MAC addresses, and which node gets which join address, differ from
run to run; nothing else may.
"""

from __future__ import annotations

import json
import random
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import pytest
import yaml

from ovnbridge.compile.options import TIMEOUT, Options
from ovnbridge.model.names import DEFAULT_ISOLATION
from tests.support.cluster import _KINDS, Cluster, Json, merged
from tests.support.parity import PARITY, SCENARIOS

AS_KUBE_OVN = Options(session_affinity=TIMEOUT)
MAC = re.compile(r"\b(?:[0-9a-fA-F]{2}:){5}[0-9a-fA-F]{2}\b")
NOT_OURS = {
    "NB_Global": {"mac_prefix", "max_tunid", "northd_internal_version", "svc_monitor_mac"},
    "Logical_Switch_Port": {"requested-chassis"},  # docs/reference/differences.md
}
# Written by ovn-northd, or not a statement of the controller.
IGNORED = {"up", "label", "hv_cfg", "hv_cfg_timestamp", "nb_cfg", "nb_cfg_timestamp", "sb_cfg", "sb_cfg_timestamp"}
BY = {
    "Logical_Router_Policy": "match",
    "ACL": "match",
    "DHCP_Options": "cidr",
    "Logical_Router_Static_Route": "ip_prefix",
}


Vary = Callable[[str], str]


def _as_it_is(text: str) -> str:
    return text


def objects_of(scenario: str, vary: Vary = _as_it_is) -> Iterable[Json]:
    kinds = {resource.plural: kind for kind, (resource, _) in _KINDS.items()}
    for plural, items in json.loads(vary((PARITY / scenario / "k8s.json").read_text())).items():
        for obj in items if plural in kinds else ():
            yield {**obj, "kind": kinds[plural]}


def expected_rows(scenario: str, vary: Vary = _as_it_is) -> dict[str, list[str]]:
    """Table → rows as comparable texts."""
    found: dict[str, list[str]] = {}
    for table, rows in json.loads(vary((PARITY / scenario / "nb.json").read_text())).items():
        found[table] = sorted(_text(table, row) for row in rows)
    return found


def actual_rows(cluster: Cluster) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    snapshot = cluster.memory.snapshot()
    for (table, key), rows in snapshot.items():
        for row in rows:
            plain = {column: _referring(snapshot, value) for column, value in row.items()}
            if table == "Logical_Switch":
                plain["ports"] = _ports(cluster, key)
            found.setdefault(table, []).append(_text(table, plain))
    return {table: sorted(rows) for table, rows in found.items()}


def _ports(cluster: Cluster, switch: str) -> list[str]:
    """The column is not replicated: it is read where it is kept."""
    content = cluster.database.content
    row = next(row for row in content["Logical_Switch"].values() if row["name"] == switch)
    return [f"Logical_Switch_Port:{content['Logical_Switch_Port'][uuid]['name']}" for uuid in row["ports"]]


def _referring(snapshot: Mapping[Any, Any], value: Any) -> Any:
    """References as nb.json has them."""
    if isinstance(value, frozenset):
        return sorted((_referring(snapshot, v) for v in value), key=str)
    if isinstance(value, tuple) and len(value) == 2 and value in snapshot:
        table = value[0]
        return f"{table}:{snapshot[value][0][BY.get(table, 'name')]}"
    return value


def _text(table: str, row: Mapping[str, Any]) -> str:
    """A row without what may differ: empty and default columns, MAC addresses."""
    kept: dict[str, Any] = {}
    for column, value in row.items():
        if column in IGNORED or value in (None, "", [], {}, False, 0):
            continue
        if table == "Port_Group" and column == "ports" and row["name"].startswith("node."):
            continue  # docs/reference/differences.md: with Kube-OVN it is chance; `test_takeover.py` compares them
        if (
            table == "Logical_Switch_Port"
            and column == "addresses"
            and row.get("options", {}).get("arp_proxy") == "true"
        ):
            continue  # docs/reference/differences.md: the port towards the router answers for load balancers' addresses
        value = _compared_value(table, row, column)
        if value != {}:
            kept[column] = value
    return MAC.sub("MAC", json.dumps(kept, sort_keys=True, default=str))


def _compared_value(table: str, row: Mapping[str, Any], column: str) -> Any:
    """Return a column's value without the keys that may differ, and with its elements in order."""
    value = row[column]
    if column == "options" and row.get("name") == "cluster-udp-loadbalancer":
        value = {k: v for k, v in value.items() if k != "ct_flush"}  # docs/reference/differences.md
    if column == "options" and "router-port" in value:
        value = {k: v for k, v in value.items() if k != "arp_proxy"}
    if isinstance(value, dict):
        return {k: v for k, v in value.items() if k not in NOT_OURS.get(table, ()) and k != "kube-ovn-version"}
    if isinstance(value, list):
        return value[0] if len(value) == 1 else sorted(value, key=str)
    return value


def compare(actual: Mapping[str, list[str]], expected: Mapping[str, list[str]]) -> None:
    problems = []
    for table in sorted({*actual, *expected}):
        have, want = actual.get(table, []), expected.get(table, [])
        problems += [f"{table} missing {row}" for row in _without(want, have)]
        problems += [f"{table} too many {row}" for row in _without(have, want)]
    assert not problems, "\n".join(problems)


def _without(some: list[str], others: list[str]) -> list[str]:
    rest = list(others)
    left = []
    for one in some:
        if one in rest:
            rest.remove(one)
        else:
            left.append(one)
    return left


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_recovery_of_an_empty_database(scenario: str) -> None:
    cluster = Cluster(options=AS_KUBE_OVN)
    cluster.memory.put("NB_Global")
    for obj in objects_of(scenario):
        cluster.api._store(obj["kind"], _key(obj), obj)
    cluster.start()
    cluster.run()
    compare(actual_rows(cluster), expected_rows(scenario))
    if scenario not in ("06-addresses", "07-underlay"):  # DHCP options have other UUIDs now; vlans are sorted
        assert {write.subresource for _, write in cluster.written} <= {"status"}
        for obj in objects_of(scenario):  # only observedGeneration is new: docs/reference/differences.md
            assert _statement(cluster.get(obj["kind"], _key(obj)), {}) == _statement(obj, {})


def varied(scenario: str, seed: int) -> Vary:
    """Other names and networks, the same in objects and rows: what Kube-OVN would have written for them.

    Names keep their hyphens, since some rows have dots in their place.
    """
    rng = random.Random(seed)
    names = {
        obj["metadata"]["name"]
        for obj in objects_of(scenario)
        if obj["kind"] in ("Subnet", "Vpc", "Pod", "IPPool", "Vip", "Vlan", "ProviderNetwork", "Node")
    }
    exchange: dict[str, str] = {}
    for name in sorted(names - {"ovn-cluster", "ovn-default", "join"}):
        if re.fullmatch("[0-9a-f]{1,2}", name):
            continue  # it might be a part of a MAC address
        new = "-".join("".join(rng.choices("abcdxyz", k=rng.randint(4, 6))) for _ in name.split("-"))
        exchange[name] = new
        exchange[name.replace("-", ".")] = new.replace("-", ".")
    word = re.compile(
        rf"(?<![A-Za-z0-9])({'|'.join(map(re.escape, sorted(exchange, key=len, reverse=True)))})(?![A-Za-z0-9])"
    )
    shift = rng.randint(1, 30)

    def network(found: re.Match[str]) -> str:
        second = int(found[1])
        return f"10.{second if second in (16, 96) else second + 100 + shift}."

    return lambda text: re.sub(r"\b10\.(\d+)\.", network, word.sub(lambda m: exchange[m[0]], text))


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_variations(scenario: str, seed: int) -> None:
    cluster, vary = Cluster(options=AS_KUBE_OVN), varied(scenario, seed)
    cluster.memory.put("NB_Global")
    for obj in objects_of(scenario, vary):
        cluster.api._store(obj["kind"], _key(obj), obj)
    cluster.start()
    cluster.run()
    compare(actual_rows(cluster), expected_rows(scenario, vary))


def _key(obj: Json) -> str:
    meta = obj["metadata"]
    return f"{meta['namespace']}/{meta['name']}" if meta.get("namespace") else str(meta["name"])


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_a_new_cluster(scenario: str) -> None:
    known = {(obj["kind"], _key(obj)): obj for obj in objects_of(scenario)}
    cluster = Cluster(options=AS_KUBE_OVN)
    cluster.memory.put("NB_Global")
    for (kind, key), obj in known.items():
        if kind in ("Node", "Namespace") or (kind, key) == ("Service", "default/kubernetes"):
            cluster.api._store(kind, key, _fresh(obj))
    cluster.run()
    # Kube-OVN does not isolate VPCs from physical networks.
    cluster.api.patch("Vpc", "ovn-cluster", {"metadata": {"annotations": {DEFAULT_ISOLATION: None}}})
    for obj in filter(None, yaml.safe_load_all((PARITY / scenario / "objects.yaml").read_text())):
        if obj["kind"] not in _KINDS:
            continue
        if obj["kind"] == "Service":  # the API server's part
            obj["spec"] = known[(obj["kind"], _key(obj))]["spec"]
        cluster.apply(merged(cluster.api.objects.get((obj["kind"], _key(obj)), {}), obj)).run()
        if obj["kind"] == "ProviderNetwork":  # what its node daemons answer
            status = known[(obj["kind"], _key(obj))]["status"]
            cluster.api.patch(obj["kind"], _key(obj), {"status": {k: v for k, v in status.items() if k != "vlans"}})
            cluster.run()
    for (kind, key), obj in known.items():  # the kubelet's part
        if kind == "Pod":
            cluster.api.patch(kind, key, {"status": obj["status"]})
    cluster.run()
    joins = _joins(cluster, known)
    expected = {t: sorted(_exchanged(row, joins) for row in rows) for t, rows in expected_rows(scenario).items()}
    compare(actual_rows(cluster), expected)
    for (kind, key), obj in known.items():
        want, have = _statement(obj, joins), _statement(cluster.api.objects.get((kind, key), {}), {})
        lost = {part: (have.get(part), want[part]) for part in want if have.get(part) != want[part]}
        assert not lost, f"{kind} {key}: {lost}"
    assert {k for k in cluster.api.objects if k[0] == "IP"} == {k for k in known if k[0] == "IP"}


def _fresh(obj: Json) -> Json:
    """A node or namespace before any controller saw it."""
    meta = obj["metadata"]
    kept = {k: v for k, v in meta.items() if k in ("name", "namespace", "labels", "uid", "creationTimestamp")}
    notes = {k: v for k, v in (meta.get("annotations") or {}).items() if k == "ovn.kubernetes.io/chassis"}
    return {**{k: v for k, v in obj.items() if k != "metadata"}, "metadata": {**kept, "annotations": notes}}


def _joins(cluster: Cluster, known: Mapping[tuple[str, str], Json]) -> dict[str, str]:
    """Kube-OVN's join address of each node → ovnbridge's."""
    found = {}
    for (kind, key), obj in known.items():
        if kind == "IP" and key.startswith("node-"):
            found[obj["spec"]["v4IpAddress"]] = cluster.get("IP", key)["spec"]["v4IpAddress"]
    return found


def _exchanged(text: str, joins: Mapping[str, str]) -> str:
    return re.sub(r"\b100\.64\.0\.\d+\b", lambda m: joins.get(m[0], m[0]), text)


def _exchanged_outside(kept: re.Pattern[str], text: str, joins: Mapping[str, str]) -> str:
    parts, position = [], 0
    for found in kept.finditer(text):
        parts += [_exchanged(text[position : found.start()], joins), found[0]]
        position = found.end()
    return "".join([*parts, _exchanged(text[position:], joins)])


_OTHER_FINALIZERS = ("IP", "Vlan", "ProviderNetwork")  # docs/reference/differences.md


def _statement(obj: Json, joins: Mapping[str, str]) -> Any:
    """Return what the controller writes on an object, in a comparable form."""
    meta = obj.get("metadata", {})
    fields = {
        "annotations": {
            k: v
            for k, v in (meta.get("annotations") or {}).items()
            if ".kubernetes.io/" in k and "kubectl" not in k and not k.endswith("/vpc_derived")  # services.md
        },
        "finalizers": (meta.get("finalizers") or []) if obj.get("kind") not in _OTHER_FINALIZERS else [],
        "labels": meta.get("labels") or {},
    }
    if obj.get("kind") not in ("Node", "Namespace", "Pod"):
        status = dict(obj.get("status") or {})
        status["conditions"] = sorted(
            (c["type"], c["status"], c.get("reason", ""), c.get("message", ""))
            for c in status.get("conditions") or ()
            if c["type"] != "Supported"  # docs/reference/unsupported.md
        )
        for name in ("dhcpV4OptionsUUID", "dhcpV6OptionsUUID"):
            status[name] = bool(status.get(name))
        if "vlans" in status:
            status["vlans"] = sorted(status["vlans"])  # docs/reference/differences.md
        fields |= {"spec": _without_zeros(obj.get("spec")), "status": _without_zeros(status)}
    text = MAC.sub("MAC", json.dumps(fields, sort_keys=True))
    ranges = re.compile(r'"v[46]\w+IPrange": "[^"]*"')  # of all nodes together: whose is which does not matter
    return json.loads(_exchanged_outside(ranges, text, joins))


def _without_zeros(value: Any) -> Any:
    """Remove the zero values that Go programs write for unset fields."""
    if isinstance(value, dict):
        kept = {k: _without_zeros(v) for k, v in value.items()}
        return {k: v for k, v in kept.items() if v not in (None, "", [], {}, 0, False)}
    return [_without_zeros(v) for v in value] if isinstance(value, list) else value
