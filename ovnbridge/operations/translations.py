"""Lists the address translations of NAT in OVN, each with the object that requests it, for `explain` and `trace`."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.nat.contention import users
from ovnbridge.compile.nat.translations import DNAT_MARK
from ovnbridge.controller import ControllerState
from ovnbridge.engine.desired import UnitKey
from ovnbridge.engine.items import Row
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP

RULES: Final = {"OvnFip": "ovn-fip", "OvnSnatRule": "ovn-snat-rule", "OvnDnatRule": "ovn-dnat-rule"}
"""The unit of each kind of rule."""
_KINDS: Final = {"pod": "Pod", **{unit: kind for kind, unit in RULES.items()}}


def describe(state: ControllerState, row: Row) -> list[str]:
    """Describe the translations of a NAT row or of an OvnDnatRule's load balancer. Other rows have none."""
    columns = row.columns
    origin = origin_of(state, row.table, row.key)
    if row.table == "NAT":
        if columns.get("type") == "snat":
            return [f"SNAT {columns['logical_ip']} -> {columns['external_ip']} by {origin}"]
        if columns.get("type") == "dnat_and_snat":
            return [f"floating IP {columns['external_ip']} <-> {columns['logical_ip']} by {origin}"]
    vips = columns.get("vips")
    ids = columns.get("external_ids")
    if isinstance(vips, dict) and isinstance(ids, dict) and DNAT_MARK in ids:
        return [f"DNAT {columns['protocol']} {vip} -> {backends} by {origin}" for vip, backends in vips.items()]
    return []


def origin_of(state: ControllerState, table: str, key: str | tuple[str | int, ...]) -> str:
    """Name the object that requests a row."""
    owner = state.engine.desired.row_owner(table, key)
    if owner is None:
        return "a row that no object defines"
    return f"{_KINDS.get(owner.unit, owner.unit)} {owner.key}"


def of_object(state: ControllerState, kind: str, key: str) -> list[str]:
    """Return the translations of a rule, those that use an OvnEip, or those that apply to a pod."""
    if kind == "Pod":
        return _of_pod(state, key)
    rules = [(kind, key)]
    if kind == "OvnEip":
        rules = [(user.kind, user.key) for user in users(Reader(state.engine), key)]
    texts: list[str] = []
    for rule, name in rules:
        if rule in RULES:
            for row in _rows_of_unit(state, UnitKey(RULES[rule], name)):
                texts += describe(state, row)
    return texts


def _rows_of_unit(state: ControllerState, unit: UnitKey) -> Iterator[Row]:
    return (item for item in state.engine.desired.snapshot_of(unit) if isinstance(item, Row))


def _of_pod(state: ControllerState, key: str) -> list[str]:
    desired = state.engine.desired
    texts: list[str] = []
    ports = (row.key for row in _rows_of_unit(state, UnitKey("pod", key)) if row.table == "Logical_Switch_Port")
    for lease in (state.world.get("IP", str(port)) for port in ports):
        subnet = state.world.get("Subnet", lease.spec.subnet) if isinstance(lease, IP) else None
        if subnet is None or not isinstance(lease, IP):
            continue
        hosts = [host for host in (lease.spec.v4_ip_address, lease.spec.v6_ip_address) if host]
        rows = (desired.row(*row_key) for row_key in desired.row_keys() if row_key[0] in ("NAT", "Load_Balancer"))
        for row in filter(None, rows):
            if _applies(row, subnet.spec.vpc, hosts):
                texts += describe(state, row)
    return sorted(texts)


def _applies(row: Row, vpc: str, hosts: list[str]) -> bool:
    if row.table == "NAT":
        logical = str(row.key[-1])
        is_cidr = "/" in logical
        covers = any(address.contains(logical, host) for host in hosts) if is_cidr else logical in hosts
        return row.key[0] == vpc and covers
    vips = row.columns.get("vips")
    ids = row.columns.get("external_ids")
    if not (isinstance(vips, dict) and isinstance(ids, dict) and ids.get(DNAT_MARK) == vpc):
        return False
    backends = (backend for text in vips.values() for backend in text.split(","))
    return any(backend.rpartition(":")[0].strip("[]") in hosts for backend in backends)
