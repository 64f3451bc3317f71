"""Computes the rows of a vhost-user port. Its packets bypass the kernel, so Open vSwitch polices its rates."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.engine.items import Row
from ovnbridge.model.ovn import Columns, Ref
from ovnbridge.model.shared_rate import MEGABIT
from ovnbridge.node.compile import limits
from ovnbridge.node.compile.rows import port
from ovnbridge.node.names import VHOST_MTU, VHOST_USER, vhost_path

_POLICER: Final = "egress-policer"
_BURST_SECONDS: Final = 0.1
"""A policer has no queue, so TCP reaches the rate only with a larger burst than a token bucket needs."""
_BYTES_IN_KILOBIT: Final = 125


def rows(name: str, ids: Mapping[str, str], recorded_limits: str) -> Iterator[Row]:
    """Yield the port, its interface and its QoS row. The pod's egress is the ingress of Open vSwitch."""
    settings = limits.from_text(recorded_limits)
    qos = None
    if rate := limits.own_rate(settings, "ingress"):
        qos = Ref("QoS", (name, _POLICER))
        bucket = {"cir": str(rate), "cbs": str(_burst(settings, "ingress"))}
        policer: Columns = {"type": _POLICER, "external_ids": {"pod": name}, "other_config": bucket}
        yield Row(qos.table, qos.key, policer)
    yield from port(
        name,
        ids,
        {"qos": qos},
        type="dpdkvhostuserclient",
        options={"vhost-server-path": vhost_path(name, ids[VHOST_USER])},
        mtu_request=int(ids.get(VHOST_MTU, 0)) or None,
        ingress_policing_rate=limits.own_rate(settings, "egress") // _BYTES_IN_KILOBIT,
        ingress_policing_burst=_burst(settings, "egress") // _BYTES_IN_KILOBIT,
    )


def _burst(settings: Mapping[str, str], direction: str) -> int:
    """Return the burst in bytes."""
    requested = int(settings.get(f"{direction}_burst", 0)) * MEGABIT
    return requested or int(limits.own_rate(settings, direction) * _BURST_SECONDS)
