"""The options of a lab. The caller sets them, the supervisor reads them as JSON, and they never change."""

from __future__ import annotations

import importlib.util
import ipaddress
import os
import re

import msgspec

from ovnbridge_lab.errors import LabError

_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,14}[a-z0-9])?")
_MAXIMUM_NODES = 100
DEFAULT_DATAPATH = os.environ.get("OVNBRIDGE_LAB_DATAPATH") or "userspace"
"""The datapath of a lab that names none. `tools/with-kernel-datapath` sets it."""


class Network(msgspec.Struct, frozen=True, kw_only=True):
    """The address plan: the networks between the machines, and the CIDRs passed to the controller."""

    underlay: str = "172.30.0.0/24"
    underlay_ipv6: str = "fd00:172:30::/64"
    external: str = "172.31.0.0/24"
    external_ipv6: str = "fd00:172:31::/64"
    outside: str = "203.0.113.0/24"
    outside_ipv6: str = "2001:db8:113::/64"
    pods: str = "10.16.0.0/16"
    join: str = "100.64.0.0/16"
    services: str = "10.96.0.0/12"


class LabOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The configuration of one lab."""

    name: str
    nodes: int = 3
    ovn: str = "central"
    kubernetes: str = "embedded"
    ovs_root: str = ""
    controller_args: tuple[str, ...] = ()
    cni_args: tuple[str, ...] = ()
    controller: bool = True
    cni: bool = True
    nodes_run: str = "stand-ins"
    """How pods run: `stand-ins` simulates the kubelet and the programs, `containers` uses the real kubelet."""
    kube_proxy: str = "none"
    network: Network = Network()
    datapath: str = "userspace"
    """The Open vSwitch datapath: `userspace`, or `kernel`, which needs the module openvswitch."""
    tunnel: str = "geneve"
    bgp: bool = False
    """Whether the nodes' router runs BGP, and each node a speaker. Bare nodes get none."""
    evpn: str = ""
    """`leaf` adds an EVPN leaf as the speakers' neighbour, and `reflector` puts a route reflector between them."""
    chart_defaults: bool = False
    """Whether the roles get the chart's default values, and the webhook runs. `controller_args` take precedence."""
    api_server_args: tuple[str, ...] = ()
    """Further flags of a real kube-apiserver."""
    webhook: bool = True
    """With `chart_defaults`, False leaves out the webhook."""
    supervisors: bool = True
    """With `chart_defaults`, False keeps only the chart's flags: OVN has no TLS, and the roles may do everything."""
    fork_server: str = ""
    """The socket of a process that forks the roles (`forking/__init__.py`). Without it, each role imports its code."""

    @property
    def supervised(self) -> bool:
        """Whether OVN and the roles run as in the manifest.

        That needs the controller, which creates the certificates, and OVN's programs in the root directory of Python.
        """
        return self.chart_defaults and self.supervisors and self.controller and not self.ovs_root

    @property
    def real_nodes(self) -> bool:
        return self.nodes_run == "containers"

    @property
    def node_link(self) -> str:
        """The interface that has a node's InternalIPs. The userspace datapath needs them on a bridge."""
        return "br-phy" if self.datapath == "userspace" and self.ovn != "none" else "eth0"

    @property
    def datapath_type(self) -> str:
        """Open vSwitch's name of the datapath."""
        return "netdev" if self.datapath == "userspace" else "system"

    @property
    def node_names(self) -> tuple[str, ...]:
        return tuple(f"node{number}" for number in range(1, self.nodes + 1))

    @property
    def central_addresses(self) -> tuple[str, ...]:
        """One address for a standalone database, three for a Raft cluster. The API server listens on the first."""
        count = 3 if self.ovn == "raft3" else 1
        return tuple(self._underlay_hosts(10 + index)[0] for index in range(count))

    @property
    def central_interfaces(self) -> tuple[str, ...]:
        """The central addresses with their prefix lengths, and an IPv6 address in a dual-stack lab."""
        own = [f"{address}/{self._underlays[0].prefixlen}" for address in self.central_addresses]
        return (*own, *self._with_prefix(10)[1:])

    def node_addresses(self, number: int) -> tuple[str, ...]:
        """Return the InternalIPs of `node<number>`, on `node_link`: IPv4, and IPv6 if pods use it."""
        return self._underlay_hosts(100 + number)

    def node_interfaces(self, number: int) -> tuple[str, ...]:
        """Return a node's InternalIPs with their prefix lengths."""
        return self._with_prefix(100 + number)

    def leaf_interface(self) -> str:
        """Return the IPv4 address of the EVPN leaf, with its prefix length."""
        return self._with_prefix(2)[0]

    def external_host(self, host: int) -> str:
        """Return an address of the external network, with its prefix length."""
        network = ipaddress.ip_network(self.network.external)
        return f"{network[host]}/{network.prefixlen}"

    @property
    def router_interfaces(self) -> tuple[str, ...]:
        """The underlay addresses of the nodes' default router, with their prefix lengths."""
        return self._with_prefix(1)

    @property
    def router_addresses(self) -> tuple[str, ...]:
        return self._underlay_hosts(1)

    def outside_hosts(self, number: int) -> list[ipaddress.IPv4Address | ipaddress.IPv6Address]:
        """Return addresses in the outside network. Number 1 is the router, and 10 is the external host."""
        return [interface.ip for interface in self.outside_interfaces(number)]

    def outside_interfaces(self, number: int) -> list[ipaddress.IPv4Interface | ipaddress.IPv6Interface]:
        """Return addresses in the outside network, with their prefix lengths."""
        networks = [ipaddress.ip_network(text) for text in (self.network.outside, self.network.outside_ipv6)]
        hosts = ((network, number if network.version == 4 else int(str(number), 16)) for network in networks)
        return [ipaddress.ip_interface(f"{network[host]}/{network.prefixlen}") for network, host in hosts]

    @property
    def outside_addresses(self) -> tuple[str, ...]:
        """The IPv4 and IPv6 address of the external host."""
        return tuple(str(host) for host in self.outside_hosts(10))

    @property
    def known_outside(self) -> list[ipaddress.IPv4Network | ipaddress.IPv6Network]:
        """The networks to which the external host has routes: the underlay and the external network."""
        return [*self._underlays, *map(ipaddress.ip_network, (self.network.external, self.network.external_ipv6))]

    @property
    def _underlays(self) -> list[ipaddress.IPv4Network | ipaddress.IPv6Network]:
        texts = [self.network.underlay]
        if any(":" in cidr for cidr in self.network.pods.split(",")):
            texts.append(self.network.underlay_ipv6)
        return [ipaddress.ip_network(text) for text in texts]

    def _underlay_hosts(self, host: int) -> tuple[str, ...]:
        # The IPv6 address shows the same digits as the IPv4 one: fd00:172:30::101.
        return tuple(str(network[host if network.version == 4 else int(str(host), 16)]) for network in self._underlays)

    def _with_prefix(self, host: int) -> tuple[str, ...]:
        hosts = self._underlay_hosts(host)
        return tuple(f"{one}/{network.prefixlen}" for one, network in zip(hosts, self._underlays, strict=True))

    def remotes(self, port: int) -> str:
        """Return the OVSDB remotes of all database servers on a port."""
        scheme = "ssl" if self.supervised else "tcp"
        return ",".join(f"{scheme}:{address}:{port}" for address in self.central_addresses)

    def check(self) -> None:
        """Raise LabError for invalid options, before anything is started."""
        self._check_values()
        self._check_combinations()
        self._check_networks()

    def _check_values(self) -> None:
        if not _NAME.fullmatch(self.name):
            raise LabError(f"lab name {self.name!r}: 1 to 16 of a-z, 0-9 and -, not at the ends")
        if not 1 <= self.nodes <= _MAXIMUM_NODES:
            raise LabError(f"{self.nodes} nodes: a lab has 1 to {_MAXIMUM_NODES}")
        if self.ovn not in {"central", "raft3", "none"}:
            raise LabError(f"ovn {self.ovn!r}: central, raft3 or none")
        if self.kubernetes not in {"embedded", "real"}:
            raise LabError(f"kubernetes {self.kubernetes!r}: embedded or real")
        if self.nodes_run not in {"stand-ins", "containers"}:
            raise LabError(f"nodes run {self.nodes_run!r}: stand-ins or containers")
        if self.kube_proxy not in {"none", "nftables", "iptables"}:
            raise LabError(f"kube-proxy {self.kube_proxy!r}: nftables, iptables or none")
        if self.datapath not in {"userspace", "kernel"}:
            raise LabError(f"datapath {self.datapath!r}: userspace or kernel")
        if self.tunnel not in {"geneve", "vxlan"}:
            raise LabError(f"tunnel {self.tunnel!r}: geneve or vxlan")
        if self.evpn not in {"", "leaf", "reflector"}:
            raise LabError(f"evpn {self.evpn!r}: leaf or reflector")

    def _check_combinations(self) -> None:
        if self.evpn and self.bgp:
            raise LabError("--evpn and --bgp each give the speakers a neighbour: choose one")
        if self.datapath == "kernel" and self.ovs_root:
            raise LabError("--datapath kernel does not work with --ovs-root; use tools/with-image-programs")
        if self.real_nodes and self.kubernetes != "real":
            raise LabError("nodes that run containers need a real control plane (--kubernetes real)")
        if not self.real_nodes and (self.ovn == "none" or self.kube_proxy != "none"):
            raise LabError("--ovn none and --kube-proxy need nodes that run containers (--nodes-run containers)")
        if self.chart_defaults and self.ovn == "none":
            raise LabError("--chart-defaults has no effect with --ovn none; install the chart on the bare nodes")
        if not self.chart_defaults and not self.webhook:
            raise LabError("--no-webhook needs --chart-defaults; without that, a lab has no webhook")
        if not self.chart_defaults and not self.supervisors:
            raise LabError("--no-supervisors needs --chart-defaults; without that, a lab starts OVN's daemons itself")
        needs_cel = self.chart_defaults and self.webhook and self.kubernetes == "embedded"
        if needs_cel and importlib.util.find_spec("cel_expr_python") is None:
            raise LabError("the webhook's matchConditions need CEL: pip install cel-expr-python, or pass --no-webhook")

    def _check_networks(self) -> None:
        for label, value in msgspec.structs.asdict(self.network).items():
            for part in value.split(","):
                try:
                    ipaddress.ip_network(part)
                except ValueError as error:
                    raise LabError(f"{label} network {part!r}: {error}") from error
