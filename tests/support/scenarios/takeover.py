"""A database that Kube-OVN wrote, to which a test adds rows and objects."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from tests.support.parity import PARITY

BASICS = PARITY / "01-basics"
Rows = dict[str, list[dict[str, Any]]]
VENDOR = {"vendor": "kube-ovn"}


class Site:
    """A database in the readable form and the objects beside it."""

    def __init__(self) -> None:
        self.nb: Rows = json.loads((BASICS / "nb.json").read_text())
        self.objects: dict[str, list[dict[str, Any]]] = json.loads((BASICS / "k8s.json").read_text())
        self.added: list[tuple[str, str]] = []

    def row(self, table: str, name: str) -> dict[str, Any]:
        (found,) = [r for r in self.nb[table] if r["name"] == name]
        return found

    def add(self, table: str, columns: Mapping[str, Any], parent: tuple[str, str, str] | None = None) -> None:
        """A row with the vendor mark, and its reference from (table, row, column)."""
        ids = {**VENDOR, **columns.get("external_ids", {})}
        self.nb.setdefault(table, []).append({**columns, "external_ids": ids})
        label = next(
            str(columns[c])
            for c in ("name", "match", "ip_prefix", "external_ip", "dst_ip", "chassis_name")
            if c in columns
        )
        self.added.append((table, label))
        if parent is not None:
            holder = self.row(parent[0], parent[1])
            held = holder.get(parent[2], [])
            holder[parent[2]] = [*(held if isinstance(held, list) else [held]), f"{table}:{label}"]

    def policy(self, priority: int, match: str, router: str = "ovn-cluster", **ids: str) -> None:
        columns = {"priority": priority, "match": match, "action": "allow", "external_ids": ids}
        self.add("Logical_Router_Policy", columns, ("Logical_Router", router, "policies"))

    def port(self, switch: str, name: str, kind: str = "", /, values: Any = None, **ids: str) -> None:
        columns = {"name": name, "type": kind, "addresses": "0a:00:00:00:00:01 10.16.9.9", "options": values or {}}
        columns["external_ids"] = {"ls": switch, **ids}
        self.add("Logical_Switch_Port", columns, ("Logical_Switch", switch, "ports"))

    def router_port(self, router: str, name: str, **columns: Any) -> None:
        row = {"name": name, "mac": "0a:00:00:00:00:02", "networks": "192.0.2.1/24", "external_ids": {"lr": router}}
        self.add("Logical_Router_Port", {**row, **columns}, ("Logical_Router", router, "ports"))

    def group(self, name: str, **ids: str) -> None:
        self.add("Port_Group", {"name": name, "external_ids": ids})

    def address_set(self, name: str, **ids: str) -> None:
        self.add("Address_Set", {"name": name, "addresses": ["192.0.2.7"], "external_ids": ids})

    def acl(self, group: str, priority: int, match: str) -> None:
        columns = {"priority": priority, "match": match, "direction": "to-lport", "action": "drop", "tier": 2}
        self.add("ACL", {**columns, "external_ids": {"parent": group}}, ("Port_Group", group, "acls"))

    def annotate(self, pod: str, **notes: str) -> None:
        (found,) = [p for p in self.objects["pods"] if p["metadata"]["name"] == pod]
        found["metadata"]["annotations"] |= {f"ovn.kubernetes.io/{name}": value for name, value in notes.items()}
