"""Runs the containers of `ovn-ic-server`: the two databases that interconnected clusters share.

They are supervised as those of `ovn-central` are. The northbound server also maintains `TS_NUM` transit switches, with
Kube-OVN's names and subnets.
"""

from __future__ import annotations

import json
import os
import re
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from ovnbridge.model.numbers import is_whole
from ovnbridge.ovn import raft, store
from ovnbridge.ovn.central import DatabaseServer
from ovnbridge.ovn.databases import IC_NORTHBOUND, Database
from ovnbridge.ovn.tools import ToolError, log_line, run

_MAX_SWITCHES: Final = 69
"""The next one would have 169.254.169.0/24, which contains the hairpin source address and clouds' metadata address."""
_NUMBERED: Final = re.compile(r"ts([1-9][0-9]*)?")
_VENDOR: Final = "kube-ovn"
_CHECK_SECONDS: Final = 10.0


class SharedDatabaseServer(DatabaseServer):
    """Supervises the ovsdb-server of one interconnection database. Raises ToolError for an invalid `TS_NUM`."""

    def __init__(self, database: Database) -> None:
        super().__init__(database)
        addresses = (os.environ.get("POD_IPS") or os.environ.get("POD_IP", "")).split(",")
        count = os.environ.get("TS_NUM", "")
        self._switches = transit_switches(count, addresses) if count and database == IC_NORTHBOUND else None
        self._next_check = 0.0

    def look_after(self) -> bool:
        """Maintain the cluster and, on its leader, the transit switches. Raises ToolError."""
        if super().look_after():
            return True
        if self._switches is not None and time.monotonic() >= self._next_check and self._writes():
            self._next_check = time.monotonic() + _CHECK_SECONDS
            client = ("ovn-ic-nbctl", f"--db=unix:{self._database.socket}", "--timeout=5")
            listed = run(*client, "--format=json", "--columns=name,external_ids", "list", "Transit_Switch")
            present = {name: dict(ids[1]) for name, ids in json.loads(listed)["data"]}
            if words := list(changes(self._switches, present)):
                run(*client, *words)
                log_line(f"{self._database.name}: the transit switches are {', '.join(self._switches)}")
        return False

    def _writes(self) -> bool:
        return not store.clustered(self._database.file) or raft.status(self._database).role == "leader"


def transit_switches(count: str, addresses: Sequence[str]) -> dict[str, str]:
    """Return the subnets of `count` transit switches by name, in the IP families of `addresses`. Raises ToolError."""
    if not is_whole(count, 1, _MAX_SWITCHES):
        raise ToolError(f"TS_NUM {count!r} must be 1 to {_MAX_SWITCHES}, or empty to create no transit switch")
    families = sorted({":" in address for address in addresses})
    return {
        f"ts{number or ''}": ",".join(
            f"fe80:a9fe:{100 + number:x}::/112" if six else f"169.254.{100 + number}.0/24" for six in families
        )
        for number in range(int(count))
    }


def changes(wanted: Mapping[str, str], present: Mapping[str, Mapping[str, str]]) -> Iterator[str]:
    """Yield the arguments of `ovn-ic-nbctl` that create missing switches, and delete surplus ones of the vendor.

    An existing switch keeps its subnet, because clusters have addresses in it.
    """
    for name in wanted.keys() - present.keys():
        ids = (f'external_ids:subnet="{wanted[name]}"', f"external_ids:vendor={_VENDOR}")
        yield from ("--", "ts-add", name, "--", "set", "Transit_Switch", name, *ids)
    for name in present.keys() - wanted.keys():
        if _NUMBERED.fullmatch(name) and present[name].get("vendor") == _VENDOR:
            yield from ("--", "ts-del", name)
