"""Encodes results and errors for each CNI version and for Kube-OVN's plug-in. Pure."""

from __future__ import annotations

import ipaddress
from typing import Any

import msgspec

from ovnbridge.node.cni.request import CniError, Dns, PreviousResult
from ovnbridge.node.plan import Route


class Address(msgspec.Struct, frozen=True):
    """One address of an interface, with its subnet's CIDR. `gateway` is set only for the default route."""

    ip: str
    cidr: str
    gateway: str = ""

    @property
    def version(self) -> int:
        """The IP version, 4 or 6."""
        return ipaddress.ip_address(self.ip).version

    @property
    def with_prefix(self) -> str:
        """The address as `ip/prefixlen`."""
        return f"{self.ip}/{ipaddress.ip_network(self.cidr, strict=False).prefixlen}"


class Result(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a successful ADD."""

    interface: str
    mac: str
    mtu: int
    sandbox: str
    addresses: tuple[Address, ...] = ()
    routes: tuple[Route, ...] = ()
    dns: Dns = Dns()


def to_cni(result: Result, version: str) -> dict[str, Any]:
    """Return the CNI result object for `version`."""
    routes = [_route(route) for route in _routes(result)]
    if version in ("0.1.0", "0.2.0"):
        return _oldest_format(result, version, routes)
    interface: dict[str, Any] = {"name": result.interface, "mac": result.mac, "sandbox": result.sandbox}
    if version == "1.1.0" and result.mtu:
        interface["mtu"] = result.mtu
    addresses = []
    for address in result.addresses:
        entry: dict[str, Any] = {"interface": 0, "address": address.with_prefix}
        if address.gateway:
            entry["gateway"] = address.gateway
        if version.startswith("0."):
            entry["version"] = str(address.version)
        addresses.append(entry)
    reply: dict[str, Any] = {"cniVersion": version, "interfaces": [interface]}
    if addresses:
        reply["ips"] = addresses
    if routes:
        reply["routes"] = routes
    reply["dns"] = _dns(result.dns)
    return reply


def chained(reply: dict[str, Any], previous: PreviousResult | None) -> dict[str, Any]:
    """Add the result of the plug-ins before this one to `reply`, as the CNI specification requires."""
    if previous is None or "interfaces" not in reply:  # versions before 0.3.0 have no chains
        return reply
    # This plug-in's entries stay first, so their interface indexes do not change.
    shift = len(reply["interfaces"])
    ips = []
    for ip in previous.ips or ():
        has_interface = type(ip.get("interface")) is int and ip["interface"] >= 0
        ips.append(ip | {"interface": ip["interface"] + shift} if has_interface else ip)
    earlier = {"interfaces": previous.interfaces, "ips": ips, "routes": previous.routes}
    merged = {name: [*reply.get(name, ()), *values] for name, values in earlier.items() if values}
    return reply | merged | {"dns": reply["dns"] or previous.dns or {}}


def to_legacy(result: Result) -> dict[str, Any]:
    """Return the result in the format of Kube-OVN's plug-in."""
    addresses = []
    for address in result.addresses:
        entry = {"protocol": f"IPv{address.version}", "ip": address.ip, "cidr": address.cidr}
        if address.gateway:
            entry["gateway"] = address.gateway
        addresses.append(entry)
    return {
        "ips": addresses,
        "mac_address": result.mac,
        "routes": [_route(route) for route in result.routes],
        "mtu": result.mtu,
        "nicname": result.interface,
        "dns": _dns(result.dns),
    }


def error_to_cni(error: CniError, version: str) -> dict[str, Any]:
    """Return the CNI error object."""
    return {"cniVersion": version, "code": error.code, "msg": error.message, "details": error.details}


def error_text(error: CniError) -> str:
    """Join the message and the details, for protocols with a single error field."""
    return f"{error.message}: {error.details}" if error.details else error.message


def _oldest_format(result: Result, version: str, routes: list[dict[str, str]]) -> dict[str, Any]:
    reply: dict[str, Any] = {"cniVersion": version, "dns": _dns(result.dns)}
    for address in result.addresses:
        family = f"ip{address.version}"
        if family in reply:
            continue
        entry: dict[str, Any] = {"ip": address.with_prefix}
        if address.gateway:
            entry["gateway"] = address.gateway
        of_family = [
            route for route in routes if ipaddress.ip_network(route["dst"], strict=False).version == address.version
        ]
        if of_family:
            entry["routes"] = of_family
        reply[family] = entry
    return reply


def _routes(result: Result) -> tuple[Route, ...]:
    return result.routes or tuple(Route(gw=address.gateway) for address in result.addresses if address.gateway)


def _route(route: Route) -> dict[str, str]:
    """Format a route for a CNI result. Without a destination, it is the default route of its gateway's family."""
    destination = route.dst
    if not destination:
        destination = "::/0" if ":" in route.gw else "0.0.0.0/0"
    return {"dst": destination, "gw": route.gw} if route.gw else {"dst": destination}


def _dns(dns: Dns) -> dict[str, Any]:
    return {name: value for name, value in msgspec.to_builtins(dns).items() if value}
