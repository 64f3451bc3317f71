"""Makes ovs-vswitchd export OVN's ACL samples by IPFIX, while `node/flows/recorder.py` listens for them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item, Row
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.flows.sampling import COLLECTOR_SET
from ovnbridge.model.ovn import VENDOR, Columns, Ref
from ovnbridge.node.names import INTEGRATION_BRIDGE

TARGET: Final = "FlowTarget"
"""The World table with a single string: the address and port on which the agent listens."""
SET: Final = Ref("Flow_Sample_Collector_Set", str(COLLECTOR_SET))
_IDS: Final = {"vendor": VENDOR, "flow-records": "true"}
_EXPORT: Final[Columns] = {
    # The cache turns the packets of one denied connection into one record a second.
    "cache_active_timeout": 1,
    "cache_max_flows": 4096,
    # Records cannot be decoded after a lost template, until it is sent again. The default is 600 s.
    "template_interval": 10,
}


def _export(reader: Reader, key: str) -> Iterator[Item]:
    if target := reader.get(TARGET, key):
        bridge = Ref("Bridge", INTEGRATION_BRIDGE)
        yield Row(SET.table, SET.key, {"id": COLLECTOR_SET, "bridge": bridge, "external_ids": _IDS})
        yield Row("IPFIX", SET.key, {"targets": frozenset({target}), **_EXPORT}, SET)


def _is_owned(row: ActualRow) -> bool:
    return bool(row.columns["external_ids"] == _IDS)


FEATURE = Feature(name="flow-export", units=(Unit("flow-export", TARGET, _export),), owns={SET.table: _is_owned})
