"""Applies the wanted state to the network namespace of one gateway pod, from the node agent. Blocking."""

from __future__ import annotations

import socket
from collections.abc import Mapping
from typing import Final

from ovnbridge.gateway.common import floating
from ovnbridge.gateway.nat import connections, iptables_listing, kube_ovn, ruleset, table
from ovnbridge.gateway.nat.next_hops import NextHops
from ovnbridge.gateway.nat.wanted import Class, Interfaces, Wanted
from ovnbridge.model.nat_gateway import SOCKET, ReplicaConfig, ReplicaStatus, Translation, decode, encode
from ovnbridge.node.linux import htb, interfaces, netns
from ovnbridge.node.linux.commands import SetupError
from ovnbridge.node.linux.interfaces import Interface
from ovnbridge.node.linux.tc import Rate

_ANSWER_SECONDS: Final = 10.0
_MAX_ANSWER_BYTES: Final = 4096


class NotRunning(SetupError):
    """No program listens in the pod."""


class Sandbox:
    """One network namespace. All methods raise NamespaceGone or OSError."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.standing: ReplicaStatus | None = None
        """The last answer of the program in the pod, or None if the pod has no program."""
        self.lost_uplink = ""
        """Why a single pod does not reach the external network, or ""."""
        self._next_hops = NextHops()
        self._config: ReplicaConfig | None = None
        self._table = table.Table()
        self._queues = Queues()
        self._built: tuple[Wanted, Interfaces, ruleset.Ruleset] | None = None
        self._translations: set[Translation] | None = None
        """The rules that conntrack entries can stem from, or None if that is unknown."""

    def close(self) -> None:
        """Stop forwarding until `apply` has written the rules."""
        with netns.entered(self.path):
            table.close()

    def counters(self) -> ruleset.Counters:
        """Return the packets and bytes of each EIP."""
        with netns.entered(self.path):
            return table.counters()

    def listen(self) -> socket.socket:
        """Return the socket for `iptables-save` in the pod."""
        with netns.entered(self.path):
            return iptables_listing.listen()

    @property
    def written(self) -> tuple[Wanted, Interfaces] | None:
        """The source of the last table that `apply` has built."""
        return None if self._built is None else self._built[:2]

    def has_changed(self) -> bool:
        """Repeat the last configuration, which a restarted program lacks. Return whether the answer differs."""
        with netns.entered(self.path):
            return self._config is not None and send(self._config) != self.standing

    def apply(self, wanted: Wanted, outer: str) -> None:
        """Repair whatever differs. The rules come first, so that no packet meets an EIP without its rules."""
        with netns.entered(self.path):
            links = interfaces.read()
            link_addresses = {name: link.own for name, link in links.items()}
            names = find_interfaces(link_addresses, wanted.plan.own.lan, outer)
            self._write_rules(wanted, names)
            interfaces.set_sysctls(sysctls(names, failover=wanted.plan.failover is not None))
            if wanted.plan.failover is None:  # Otherwise the program of the active replica holds the EIPs.
                eips = wanted.addresses()
                floating.assign(links[outer], eips, announced=eips - links[outer].floating)
            set_routes(wanted, links[names.inner], links[outer])
            self._queues.write(wanted.classes(), names, links)
            if wanted.plan.has_program:
                self._configure_program(wanted, names)
            else:
                self._config = self.standing = None
            if wanted.plan.failover is None:
                gateways = {gateway for eip in wanted.bindings for gateway in eip.gateways}
                self.lost_uplink = self._next_hops.problem(links[outer].ifindex, gateways)

    def _write_rules(self, wanted: Wanted, names: Interfaces) -> None:
        if self._built is None or self._built[:2] != (wanted, names):
            self._built = wanted, names, ruleset.build(wanted, names)
        before = self._translations
        self._translations = None
        replaced = self._table.write(self._built[2])
        translations = set(wanted.translations)
        if replaced or before is None or before - translations:
            connections.end_stale(wanted.translations)
        self._translations = translations

    def _configure_program(self, wanted: Wanted, names: Interfaces) -> None:
        announced = [host for eip in wanted.bindings if eip.announced for host in eip.hosts]
        self._config = ReplicaConfig(
            plan=wanted.plan,
            inner=names.inner,
            outer=names.outer,
            addresses=tuple(sorted(wanted.addresses())),
            announced=tuple(sorted(announced)),
        )
        try:
            self.standing = send(self._config)
        except OSError as error:
            if wanted.plan.failover is None:  # A single pod forwards without its speaker.
                self.standing = ReplicaStatus(active=True, warning=str(error))
                return
            if isinstance(error, NotRunning):  # A killed program leaves its addresses, which the other replica takes.
                for link in interfaces.read().values():
                    interfaces.set_floating(link, set())
            raise


class Queues:
    """Limits each direction on the interface that sends it, so that inbound traffic needs no ifb device."""

    def __init__(self) -> None:
        self._written: dict[str, tuple[dict[int, Rate], str]] = {}
        """The last classes of each interface, and how the kernel described them afterwards."""

    def write(self, classes: list[Class], names: Interfaces, links: Mapping[str, object]) -> None:
        """Make each interface's classes equal to these."""
        for name, inbound in ((names.inner, True), (names.outer, False)):
            limits = {htb_class.number: htb_class.limit for htb_class in classes if htb_class.inbound == inbound}
            rates = {number: Rate(limit.rate // 8, limit.burst) for number, limit in limits.items()}
            if self._written.get(name) != (rates, htb.describe(name) if rates else ""):
                self._written.pop(name, None)
                kube_ovn.remove_qdiscs(name, has_ifb=f"ifb-{name}" in links)
                htb.write(name, rates)
                self._written[name] = rates, htb.describe(name) if rates else ""


def find_interfaces(addresses: Mapping[str, list[str]], lan: tuple[str, ...], outer: str) -> Interfaces:
    """Find the inner interface among the addresses of each link, and check that the outer one exists."""
    inner = next((name for name, hosts in addresses.items() if set(hosts) & set(lan)), None)
    if inner is None:
        raise SetupError(f"no interface has the address {','.join(lan)}: delete the pod")
    if outer not in addresses or outer in (inner, "lo"):
        raise SetupError("the pod has no external interface: check that Multus is installed, then delete the pod")
    return Interfaces(inner, outer)


def set_routes(wanted: Wanted, inner: Interface, outer: Interface) -> None:
    """Replace the routes that differ, the CNI's default route included."""
    routes = wanted.routes().values()
    interfaces.set_routes({route.cidr: (route.via, (inner if route.inner else outer).ifindex) for route in routes})


def sysctls(names: Interfaces, *, failover: bool) -> dict[str, str]:
    """Return the values of files below /proc/sys/net."""
    values = {"ipv4/ip_forward": "1", "ipv4/ip_forward_update_priority": "0", "ipv6/conf/all/forwarding": "1"}
    for scope in ("all", names.inner, names.outer):
        values[f"ipv4/conf/{scope}/send_redirects"] = "0"
        values[f"ipv4/conf/{scope}/promote_secondaries"] = "1"
    # With strict filtering, a neighbour whose address is also in a subnet of the VPC could not reach an EIP.
    values[f"ipv4/conf/{names.outer}/rp_filter"] = "2"
    values[f"ipv6/conf/{names.outer}/disable_ipv6"] = "0"
    if failover:
        # A TCP connection that conntrackd has not delivered yet must wait for it, and not get another source port.
        values["netfilter/nf_conntrack_tcp_loose"] = "0"
        values["netfilter/nf_conntrack_events"] = "1"
    return values


def send(order: ReplicaConfig) -> ReplicaStatus:
    """Give a configuration to the program in this network namespace, and return its status. Raises OSError."""
    with socket.socket(socket.AF_UNIX) as sock:
        sock.settimeout(_ANSWER_SECONDS)
        try:
            sock.connect(SOCKET)
        except ConnectionRefusedError:
            raise NotRunning("its container does not run yet, or has exited: see the pod's log") from None
        sock.sendall(f"{encode(order)}\n".encode())
        with sock.makefile(errors="replace") as answer:
            status = decode(answer.readline(_MAX_ANSWER_BYTES), ReplicaStatus)
    if status is None or status.problem:
        raise SetupError(status.problem if status else "its container gave no valid answer: see the pod's log")
    return status
