"""Reads from NB what the annotation `layer2_forward` has given to a switch port.

The annotation adds the address `unknown`, and exempts the port from `--port-security`. A port keeps what it has while
no annotation decides: between two pods of a StatefulSet or virtual machine, and while strict tenancy denies the
annotation of a running pod. Only these two properties come from NB. The addresses always come from the IP object,
because a port in a restored NB can have an address that is another pod's by now.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from ovnbridge.engine.feature import Fact
from ovnbridge.engine.reader import Reader
from ovnbridge.model.ovn import Key

_TABLE: Final = "ForwardingPort"
"""World table: the `Forwarding` of each existing switch port with the address `unknown`. Key: port name."""


class Forwarding(NamedTuple):
    """Whether a port receives frames for unknown MAC addresses, and whether it may send from any address."""

    receives: bool
    sends: bool


OFF: Final = Forwarding(receives=False, sends=False)
ON: Final = Forwarding(receives=True, sends=True)


def existing(reader: Reader, port: str) -> Forwarding:
    """Return the forwarding that a switch port has in NB."""
    return reader.get(_TABLE, port) or OFF


def _of_row(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, Forwarding | None]:
    if "unknown" not in (row.get("addresses") or ()):
        return str(key), None
    return str(key), Forwarding(receives=True, sends=not row.get("port_security"))


FACT: Final = Fact("Logical_Switch_Port", _TABLE, _of_row)
