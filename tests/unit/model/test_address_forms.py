"""An address means the same however it is written: users write IPv6 in any form, OVN and kernels receive one."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, get_args, get_origin, get_type_hints

import msgspec
import pytest

from ovnbridge.model.address import shortest
from ovnbridge.model.crd.base import Value
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.kinds import KINDS
from ovnbridge.model.kube import Node
from tests.support.addresses import address, events, notes, ready, vip
from tests.support.cluster import node, pod, subnet, vpc

LONG, SHORT = "2001:db8:7:0:0::5", "2001:db8:7::5"


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        (LONG, SHORT),
        (f"10.0.0.1,{LONG}", f"10.0.0.1,{SHORT}"),
        (f"{LONG}/64", f"{SHORT}/64"),
        (f"{LONG}..2001:0db8:7::9", f"{SHORT}..2001:db8:7::9"),
        ("1:2:3:4:5:6::8", "1:2:3:4:5:6:0:8"),
        ("0:0:0:0:0:0:0:1", "::1"),
        ("1::2:0:0:0:3", "1:0:0:2::3"),
        ("1:0:0:0:2::3", "1::2:0:0:3"),
        ("::/0", "::/0"),
        ("FD00:0::1", "fd00::1"),
        ("fd00::AB/64", "fd00::ab/64"),
        ("00:00:00:0A:BB:01", "00:00:00:0A:BB:01"),
        ("00:00:00:0a:bb:01", "00:00:00:0a:bb:01"),
        ("x:0::y,:0::,%0:", "x:0::y,:0::,%0:"),
    ],
)
def test_the_shortest_form(text: str, wanted: str) -> None:
    assert shortest(text) == wanted


def _structs(kind: Any) -> Iterator[Any]:
    """The structs of specs that a type is made of."""
    if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        if issubclass(kind, Value):
            yield kind
        for hint in get_type_hints(kind).values():
            yield from _structs(hint)
    elif get_origin(kind) is not None:
        for argument in get_args(kind):
            yield from _structs(argument)


_HOLDS_ADDRESSES = re.compile(
    r"(?i)(^|[^e])ips?$|excludeips$|(?<!mac)address$|ipcidr$|cidrs?$|cidrblock$|^gateway$|egressgateway$|^vips?$"
)
_IPV4 = re.compile(r"(?i)^v4|^attach|localnetwork")


def _fields() -> list[Any]:
    """Fields of specs whose names indicate that they hold addresses."""
    found = []
    for struct in dict.fromkeys(s for info in KINDS.values() for s in _structs(info.type)):
        for field in msgspec.structs.fields(struct):
            name = field.encode_name
            if _HOLDS_ADDRESSES.search(name) and not _IPV4.search(name) and field.default in ("", ()):
                found.append(pytest.param(struct, field, id=f"{struct.__name__}.{name}"))
    return found


@pytest.mark.parametrize(("struct", "field"), _fields())
def test_every_field_that_holds_addresses(struct: type[Any], field: Any) -> None:
    """Normalised where an object enters, so that nothing behind compares two forms of one address."""
    given: Any = LONG if field.default == "" else [LONG]
    read = getattr(convert({field.encode_name: given}, struct), field.name)
    assert read == (SHORT if field.default == "" else (SHORT,))


@pytest.mark.parametrize(("struct", "field"), _fields())
def test_upper_case_is_normalised_unless_kube_ovn_rejects_it(struct, field):
    rejected = {
        "SubnetSpec": ("cidrBlock", "gateway", "excludeIps", "externalEgressGateway", "allowSubnets"),
        "VipSpec": ("v6ip",),
        "IPSpec": ("ipAddress", "v6IpAddress"),
    }
    expected = SHORT.upper() if field.encode_name in rejected.get(struct.__name__, ()) else SHORT
    given = SHORT.upper() if field.default == "" else [SHORT.upper()]
    assert getattr(convert({field.encode_name: given}, struct), field.name) in (expected, (expected,))


def test_nodes_report_addresses_in_any_form() -> None:
    (found,) = convert(node("n", LONG), Node).status.addresses or ()
    assert found.address == SHORT


def test_a_gateway_that_is_written_long() -> None:
    """The node's agent waits for the gateway that the annotation names, as the kernel writes it."""
    cluster = ready(
        subnet("longform", cidrBlock="2001:db8:7:0::/64", gateway="2001:db8:7:0::1"),
        pod("a/p", "n-1", logical_switch="longform"),
    )
    assert notes(cluster, "Pod", "a/p")["gateway"] == "2001:db8:7::1"
    port = cluster.row("Logical_Router_Port", "ovn-cluster-longform")
    assert port["networks"] == {"2001:db8:7::1/64"}
    assert cluster.get("Subnet", "longform")["spec"]["excludeIps"] == ["2001:db8:7::1"]


def test_what_was_asked_for_is_what_is_held() -> None:
    """No address "cannot be changed" to itself."""
    cluster = ready(vip("v", "s2", v6ip="fd22:0::9"))
    assert cluster.get("Vip", "v")["status"]["v6ip"] == "fd22::9"
    assert not events(cluster, "Vip", "v")
    cluster.start()
    assert cluster.run() == []
    cluster.apply(pod("b/p", "n-1", vip="v")).run()
    assert address(cluster, "p.b").endswith("fd22::9")


def test_secondary_addresses_and_next_hops_of_a_pod() -> None:
    cluster = ready(pod("b/p", "n-1", port_vips="fd22:0::30, fd22::30", north_gateway="fd22:0::40"))
    assert cluster.row("Logical_Switch_Port", "p.b")["external_ids"]["vips"] == "fd22::30"
    (policy,) = [
        row
        for (table, key), row in ((k, cluster.row(*k)) for k in cluster.memory.row_keys())
        if table == "Logical_Router_Policy" and key[1] == 29250
    ]
    assert policy["nexthops"] == {"fd22::40"}


def test_an_address_that_moves_between_pods() -> None:
    """The port of an address in `vips` names the pods whose annotation has it, in whatever form."""
    cluster = ready(subnet("s9", cidrBlock="fd29::/64", vips=["fd29::50"]))
    cluster.apply(pod("a/p", "n-1", logical_switch="s9", port_vips="fd29:0::50")).run()
    assert cluster.row("Logical_Switch_Port", "s9-vip-fd29::50")["options"]["virtual-parents"] == "p.a"


def test_one_route_in_two_forms() -> None:
    routes = [
        {"cidr": "2001:db8:0:9::/64", "nextHopIP": "fd31:0::1", "policy": "policyDst"},
        {"cidr": "2001:db8:0:9:0::/64", "nextHopIP": "fd31::1", "policy": "policyDst"},
    ]
    cluster = ready(vpc("v", staticRoutes=routes))
    keys = [key for table, key in cluster.memory.row_keys() if table == "Logical_Router_Static_Route"]
    assert [key[-2:] for key in keys if key[0] == "v"] == [("2001:db8:0:9::/64", "fd31::1")]
