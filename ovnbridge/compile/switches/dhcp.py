"""Compiles DHCP_Options rows: one per address family of a subnet, and one per port that has its own options.

The pod unit calls `port_rows` and `port_columns`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from itertools import starmap
from typing import Any, Final, TypeAlias

from ovnbridge.compile.bounds import MAX_OPTIONS_LENGTH
from ovnbridge.compile.options import Options
from ovnbridge.compile.rows import acl, marked
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import SubnetView
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.items import Fault, Row
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.former import former_names, former_parameters
from ovnbridge.model import address, dhcp_options, router_advertisements
from ovnbridge.model.crd.subnet import SubnetSpec
from ovnbridge.model.dhcp_options import parsed
from ovnbridge.model.ovn import Key, Ref

SERVER_ID = "169.254.0.254"
"""The address to which a guest sends its renewals."""
TABLE: Final = "DHCP_Options"
ACL_MARK: Final = "dhcp-clients"
HIGHEST: Final = 32767
"""The priority of the ACLs for DHCP."""
SERVER_MAC: Final = "DHCPServerMac"
"""World table: the server MAC address of each existing DHCP_Options row. Key: `dhcp_key`."""
_OVERHEAD: Final = {"vxlan": 50, "stt": 72}
"""Tunnel overhead in bytes. It is 100 for the other network types, geneve and vlan."""
RA_DEFAULTS: Final = "address_mode=dhcpv6_stateful,max_interval=30,min_interval=5,send_periodic=true"
_Check: TypeAlias = Callable[[str, str], str]
"""Returns the error of an option's name and value, or ""."""


def mtu(view: SubnetView, opts: Options) -> int:
    """Return the MTU of a subnet's pods."""
    if view.mtu:
        return view.mtu
    return 1500 if view.vlan else 1500 - _OVERHEAD.get(opts.network_type, 100)


def row_key(subnet: str, protocol: str, port: str = "") -> Key:
    """Return the natural key of a DHCP_Options row. `protocol` is IPv4 or IPv6."""
    return (subnet, protocol, port)


def dhcp_key(key: Any) -> str:
    """Return the World key for the natural key of a DHCP_Options row."""
    return "/".join(map(str, key))


def _server_mac(uuid: str, key: Any, row: Mapping[str, Any]) -> tuple[str, str | None]:
    """Return the World key and server MAC address of an existing row."""
    options = row.get("options") or {}
    return dhcp_key(key), options.get("server_mac") or options.get("server_id")


FACTS: Final = (Fact(TABLE, SERVER_MAC, _server_mac),)


def _valid_options(text: str, problem: _Check) -> dict[str, str]:
    """Return the options that OVN can take. `subnet_faults` reports a subnet's others, and `bounds.py` a pod's."""
    return {name: value for name, value in parsed(text).items() if not problem(name, value)}


def subnet_faults(spec: SubnetSpec) -> Iterator[Fault]:
    """Yield an error for the first invalid option of each field that is in use."""
    fields: list[tuple[str, str, _Check]] = []
    if spec.enable_dhcp:
        fields.append(("dhcpV4Options", spec.dhcp_v4_options, partial(dhcp_options.problem, 4)))
        fields.append(("dhcpV6Options", spec.dhcp_v6_options, partial(dhcp_options.problem, 6)))
    if spec.enable_ipv6_ra:
        fields.append(("ipv6RAConfigs", spec.ipv6_ra_configs, router_advertisements.problem))
    for field, text, problem in fields:
        if message := next(filter(None, starmap(problem, parsed(text).items())), ""):
            yield Fault(f"spec.{field}", f"{field}: {message}")


def advertisement_options(spec: SubnetSpec) -> dict[str, str]:
    """Return the valid options of a subnet's router advertisements."""
    return _valid_options(spec.ipv6_ra_configs or RA_DEFAULTS, router_advertisements.problem)


def answers_acl(subnet: str) -> Row:
    """Return the ACL that keeps OVN's own DHCP answers out of conntrack. No packet of another port has its flag.

    After conntrack, an answer would wait behind the upcalls of all other pods. ovs-vswitchd forgets the rest of its way
    after about half a second, and then drops it.
    """
    ports = "(udp.src == 67 && udp.dst == 68) || (udp.src == 547 && udp.dst == 546)"
    match = f"flags.loopback == 1 && ({ports})"
    return acl(Ref("Logical_Switch", subnet), "to-lport", HIGHEST, match, "allow-stateless", ids={ACL_MARK: subnet})


def subnet_rows(reader: Reader, view: SubnetView, spec: SubnetSpec, opts: Options) -> Iterator[Row]:
    """Yield a subnet's DHCP_Options rows."""
    if spec.enable_dhcp:
        yield from _rows(reader, view, {4: spec.dhcp_v4_options, 6: spec.dhcp_v6_options}, "", opts)


@former_parameters(wishes="requested")
def own_options(requested: Mapping[str, str]) -> dict[int, str]:
    """Return the DHCP options in a pod's annotations for one network, by IP version."""
    texts = {version: requested.get(suffix, "") for suffix, version in dhcp_options.ANNOTATIONS.items()}
    return {version: text for version, text in texts.items() if 0 < len(text) <= MAX_OPTIONS_LENGTH}


def port_rows(reader: Reader, view: SubnetView, port: str, own: Mapping[int, str], opts: Options) -> Iterator[Row]:
    """Return the DHCP_Options rows of a port that has its own options."""
    return _rows(reader, view, own, port, opts) if own else iter(())


def guest_rows(
    reader: Reader, view: SubnetView, port: str, own: Mapping[int, str], defaults: Mapping[str, str], opts: Options
) -> Iterator[Row]:
    """Return the rows of a virtual machine's port. `defaults` replace the usual DHCPv4 defaults."""
    return _rows(reader, view, own, port, opts, defaults)


@memoised
def subnet_v4_options(reader: Reader, name: str) -> str:
    """Return a Subnet's `dhcpV4Options`."""
    subnet = reader.query(described, name)
    return subnet.spec.dhcp_v4_options if subnet is not None else ""


def port_columns(view: SubnetView, port: str, own: Mapping[int, str], v4: str, v6: str) -> dict[str, Ref | None]:
    """Return a port's `dhcpv4_options` and `dhcpv6_options`: its own row if it has one, otherwise the subnet's."""
    columns: dict[str, Ref | None] = {"dhcpv4_options": None, "dhcpv6_options": None}
    if not own and not view.enable_dhcp:
        return columns
    for cidr, _ in view.pairs():
        version = address.family(cidr) or 4
        row: Key | None = None
        host = v4 if version == 4 else v6
        if host:
            if version in own:
                row = row_key(view.name, f"IPv{version}", port)
            elif view.enable_dhcp:
                row = row_key(view.name, f"IPv{version}")
        columns[f"dhcpv{version}_options"] = Ref(TABLE, row) if row is not None else None
    return columns


def _rows(
    reader: Reader,
    view: SubnetView,
    texts: Mapping[int, str],
    port: str,
    opts: Options,
    for_guest: Mapping[str, str] | None = None,
) -> Iterator[Row]:
    """Yield a DHCP_Options row for each family in `texts`. With `port`, they are that port's own rows."""
    router, _ = address.split(view.u2o_ip)  # As in Kube-OVN, the U2O address is the clients' default gateway.
    for cidr, gateway in view.pairs():
        version = address.family(cidr) or 4
        if version not in texts:
            continue
        key = row_key(view.name, f"IPv{version}", port)
        # Keep the existing MAC address, because clients renew their lease with it.
        mac = reader.get(SERVER_MAC, dhcp_key(key))
        if not mac and for_guest:
            mac = reader.get(SERVER_MAC, dhcp_key(row_key(view.name, f"IPv{version}")))
        mac = mac or address.derived_mac("dhcp", view.name)
        given = _valid_options(texts[version], partial(dhcp_options.problem, version))
        if version == 4:
            defaults = {
                "lease_time": "3600",
                "router": router or gateway,
                "server_id": SERVER_ID,
                "server_mac": mac,
                "mtu": str(mtu(view, opts)),
            }
            if for_guest:
                defaults = _guest_defaults(defaults, for_guest, given)
        else:
            defaults = {"server_id": mac}
        ids = marked({"ls": view.name, "protocol": f"IPv{version}"})
        if port:
            ids["port"] = port
        yield Row(TABLE, key, {"cidr": cidr, "options": defaults | given, "external_ids": ids})


def _guest_defaults(usual: Mapping[str, str], for_guest: Mapping[str, str], given: Mapping[str, str]) -> dict[str, str]:
    """The search list needs a name server, and gives way to a user's own domain."""
    defaults = {**usual, **for_guest}
    if "dns_server" not in given or "domain_name" in given:
        defaults.pop("domain_search_list", None)
    return {name: value for name, value in defaults.items() if value and not dhcp_options.problem(4, name, value)}


former_names(__name__, parsed="ovnbridge.model.dhcp_options:parsed")
