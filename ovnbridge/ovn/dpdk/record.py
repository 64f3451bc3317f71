"""The file that tells the pod of `ovs-ovn` that DPDK has the node. It lies beside the database, and survives a boot."""

from __future__ import annotations

import json
from typing import NamedTuple

from ovnbridge.ovn.local_ovs import dpdk_record


class Record(NamedTuple):
    """What the pod of `ovs-ovn-dpdk` has configured, so that it can be undone."""

    bridge: str
    address: str
    settings: list[str]
    """The keys that it set in `other_config`."""
    has_worked: bool = False
    """Whether DPDK has ever opened the node's devices."""
    abandoned: bool = False
    """Whether the first start failed, so that the ordinary ovs-vswitchd must return."""


def read() -> Record | None:
    """Return the record, or None on an ordinary node."""
    try:
        return Record(**json.loads(dpdk_record().read_text()))
    except FileNotFoundError:
        return None


def write(record: Record) -> None:
    """Replace the record atomically."""
    new = dpdk_record().with_suffix(".new")
    new.write_text(json.dumps(record._asdict()))
    new.replace(dpdk_record())


def remove() -> None:
    """Remove the record."""
    dpdk_record().unlink(missing_ok=True)
