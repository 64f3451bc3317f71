"""ovnbridge's own parsers, each with the only exceptions that it may raise and with a valid input to start from."""

from __future__ import annotations

import contextlib

from ovnbridge.model import (
    address,
    cluster_access,
    dhcp_options,
    egress_plan,
    grants,
    interconnection,
    match,
    mirror,
    nat_gateway,
    numbers,
    removed_translations,
)
from ovnbridge.node.cni import request
from ovnbridge.node.flows import ipfix
from ovnbridge.node.linux import bfd
from ovnbridge.ovsdb import dumps, framing, log


def _of_text(*parsers):
    return lambda data: [parse(data.decode(errors="replace")) for parse in parsers]


def _dhcp(text):
    return [dhcp_options.problem(family, *option) for option in dhcp_options.parsed(text).items() for family in (4, 6)]


def _checked_network(text):
    """Callers convert without a guard what `family` has accepted."""
    return address.family(text) and (address.network(text), address.normalise(text), address.special_range(text))


_ADDRESSES = (address.host_family, address.protocol, address.split, address.shortest, address.span, address.prefixes)
_IPFIX = bytes.fromhex("000a0024 00000000 00000000 00000001 0002000c 01000001 00080004 01000008 0a000001")
PARSERS = {
    "addresses": (_of_text(*_ADDRESSES, address.valid_mac), (), b"10.0.0.1..10.0.0.9,fd00::/64"),
    "network": (_of_text(_checked_network), (), b"fd00::1/64"),
    "numbers": (_of_text(numbers.whole, numbers.decimal, numbers.megabits), (), b"1.5Gi"),
    "match": (_of_text(match.problem, match.names), (), b"ip4.src == {10.0.0.0/8, $a} && !(1 <= tcp.dst[0..3] < 0x9)"),
    "dhcp": (_of_text(_dhcp), (), b'mtu=1400,dns_server={1.1.1.1;8.8.8.8},domain_name="a"'),
    "mirror": (_of_text(mirror.tunnel), (), b"gre://[fd00::1]/7"),
    "route-target": (_of_text(egress_plan.is_route_target), (), b"10.0.0.1:100"),
    "egress-plan": (_of_text(egress_plan.decode), ValueError, b'{"a": [1]}'),
    "internals": (_of_text(lambda text: nat_gateway.internals(text, ranges=True)), (), b"10.0.0.0/24,fd00::1"),
    "labels": (_of_text(cluster_access.required_labels, cluster_access.entries), (), b"app=web,tier=a"),
    "facts": (_of_text(cluster_access.links_in), (), b'{"linkCidrs": ["100.65.0.0/29"], "nodes": {"a": "1.1.1.1"}}'),
    "messages": (_of_text(grants.from_text, removed_translations.decode, interconnection.parse), (), b'{"a": {}}'),
    "cni-arguments": (_of_text(request.parse_args), request.CniError, b"K8S_POD_NAME=a;K8S_POD_NAMESPACE=b"),
    "cni-version": (request.cni_version_of, (), b'{"config": {"cniVersion": "1.0.0"}}'),
    "bfd": (bfd.decode, (), bytes.fromhex("20c00318 00000001 00000002 000f4240 000f4240 00000000")),
    "ipfix": (lambda data: ipfix.Decoder().decode(data), (), _IPFIX),
    "json-rpc": (lambda data: framing.Framer().feed(data), ValueError, b'{"id": 1, "result": ["\\"}"]}{'),
    "dump": (lambda data: list(dumps.documents(data)), ValueError, b'{"caption": "ACL table", "data": []}\n{}'),
    "database": (log.read_log, ValueError, log.standalone_record({"name": "a", "tables": {}})),
}


def parse(name, data):
    """Run a parser. Only an exception that it does not declare gets out."""
    parser, expected, _ = PARSERS[name]
    with contextlib.suppress(expected):
        parser(data)
