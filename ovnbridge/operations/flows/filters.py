"""The filters of flows as users write them. `ovnbridge flows` and the console share these names and messages."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from ipaddress import ip_network
from typing import Any, Final, NamedTuple, get_args

from ovnbridge.model import tenant_names, typed_ports
from ovnbridge.model.flows.traffic import APPLICATION, TRAFFIC, protocol_name
from ovnbridge.model.numbers import is_whole, port_in
from ovnbridge.operations.flows.flow import VERDICTS, Direction, FlowFilter
from ovnbridge.operations.sources.files import InputError

_AGO: Final = re.compile(r"(\d{1,6}[smhd])+")
_SECONDS: Final = {"s": 1, "m": 60, "h": 3600, "d": 86400}
_PROTOCOLS: Final = ("tcp", "udp", "sctp", "icmp")
_ALL: Final = "all"


def _parse_name(text: str) -> str:
    if not all(text.split("/")) or text.count("/") > 1:
        raise ValueError("give NAME or NAMESPACE/NAME")
    return text


def _parse_port(text: str) -> int:
    protocol, port = typed_ports.split(text)
    if not port_in(port) or protocol not in ("", *typed_ports.PROTOCOLS):
        raise ValueError("give a number from 1 to 65535, as 53 or udp/53")
    return int(port)


def _parse_cidr(text: str) -> str:
    try:
        return str(ip_network(text.replace("%", " "), strict=False))  # a record's address has no zone
    except ValueError:
        raise ValueError("give an address or a CIDR, such as 10.16.0.4 or fd00::/64") from None


def _parse_protocol(text: str) -> str:
    if is_whole(text, 0, 255):
        return protocol_name(int(text))
    if text.lower() not in _PROTOCOLS:
        raise ValueError(f"give {', '.join(_PROTOCOLS)} or a protocol's number")
    return text.lower()


def _parse_family(text: str) -> int:
    number = text.lower().removeprefix("ipv")
    if number not in ("4", "6"):
        raise ValueError("give 4 or 6")
    return int(number)


def _parse_time(text: str) -> datetime:
    try:
        if _AGO.fullmatch(text):
            seconds = sum(int(number) * _SECONDS[unit] for number, unit in re.findall(r"(\d+)(\w)", text))
            return datetime.now(UTC) - timedelta(seconds=seconds)
        moment = datetime.fromisoformat(text)
        return moment.astimezone(UTC) if moment.tzinfo else moment.replace(tzinfo=UTC)
    except (ValueError, OverflowError):
        raise ValueError("give an age such as 15m or 2d, or a time such as 2026-01-31T09:00:00Z") from None


class Filter(NamedTuple):
    """One filter. `parse` raises ValueError with advice. If there are `choices`, the text must be one of them."""

    name: str
    help: str
    metavar: str | None = None
    parse: Callable[[str], Any] = str
    choices: Sequence[str] | None = None


FILTERS: Final = (
    Filter("namespace", "flows with an end in this namespace"),
    Filter("pod", "flows with this pod or workload at an end", "[NAMESPACE/]NAME", _parse_name),
    Filter("service", "flows with this Service or one of its backends at an end", "[NAMESPACE/]NAME", _parse_name),
    Filter("address", "flows with an end at this address or in this CIDR", "ADDRESS|CIDR", _parse_cidr),
    Filter("policy", "flows that this policy decided", "[NAMESPACE/]NAME", _parse_name),
    Filter("vpc", "flows in this VPC, or in this TenantNetwork", "VPC|NAMESPACE/NETWORK", tenant_names.generated),
    Filter("node", "flows that this node recorded"),
    Filter("verdict", "flows with this verdict", choices=VERDICTS),
    Filter("direction", "flows that leave their source pod, or enter their destination", choices=get_args(Direction)),
    Filter("protocol", "flows of tcp, udp, sctp, icmp or a protocol's number", parse=_parse_protocol),
    Filter("port", "flows to this port, as 53 or udp/53", parse=_parse_port),
    Filter("family", "flows of IPv4 or IPv6", "4|6", _parse_family),
    Filter(
        "since",
        "flows from this time on: an age such as 15m, or a time in UTC unless it has a zone",
        "TIME",
        _parse_time,
    ),
    Filter("until", "flows up to this time", "TIME", _parse_time),
    Filter("traffic", "flows of this class (default: application; with --output json, all)", choices=(*TRAFFIC, _ALL)),
)


def parse_filter(texts: Mapping[str, str], prefix: str = "") -> FlowFilter:
    """Return the filter for the texts by name. Messages put `prefix` before a name. Raises InputError."""
    fields: dict[str, Any] = {"traffic": APPLICATION}
    for entry in FILTERS:
        text = texts.get(entry.name)
        if not text:
            continue
        if entry.choices is not None and text not in entry.choices:
            raise InputError(f"{prefix}{entry.name} {text}: give one of {', '.join(entry.choices)}")
        try:
            fields[entry.name] = entry.parse(text)
        except ValueError as error:
            raise InputError(f"{prefix}{entry.name} {text}: {error}") from None
    protocol, _ = typed_ports.split(texts.get("port") or "")
    if protocol and fields.setdefault("protocol", protocol) != protocol:
        raise InputError(f"{prefix}port {texts['port']} is not of {prefix}protocol {fields['protocol']}: remove one")
    namespace, _, name = fields.get("pod", "").rpartition("/")
    if namespace and fields.setdefault("namespace", namespace) != namespace:
        raise InputError(f"{prefix}pod {fields['pod']} is not in {prefix}namespace {fields['namespace']}: remove one")
    if "since" in fields and "until" in fields and fields["since"] > fields["until"]:
        raise InputError(f"{prefix}since is later than {prefix}until: exchange them")
    return FlowFilter(**fields | {"pod": name, "traffic": "" if fields["traffic"] == _ALL else fields["traffic"]})
