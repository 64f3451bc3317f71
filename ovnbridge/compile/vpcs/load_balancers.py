"""Builds a VPC's Load_Balancer rows. The six standard ones cover each protocol with and without session affinity.

`router.py` yields the rows. Services and load balancer rules add the VIPs.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from ovnbridge.compile.options import PROTOCOLS, TIMEOUT, Options, options, unknown
from ovnbridge.compile.rows import load_balancer
from ovnbridge.compile.vpcs.attachments import attached_subnets
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.items import Item, Row
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.stored import StoredRow
from ovnbridge.model.ovn import Key
from ovnbridge.model.service import AFFINITY_SECONDS

ROUTER: Final = "router"
NODE_PORTS: Final = "node-ports"
AFFINITY: Final = "affinity"
OUTER: Final = "outer"
EIPS: Final = "eips"
EIPS_OF_SERVICES: Final = "eipservices"
HAIRPIN_SOURCES: Final = ("169.254.169.5", "fd69::5")
"""Source addresses of hairpin connections, in which a pod reaches itself through a VIP. No host has them.

OVN's default source is the VIP. OVN then treats everything that the pod sends from its serving port to the VIP as a
hairpin reply. If the VIP is also a client's address, as a node address is, that client would get no replies.
"""
SHARDS: Final = 64
"""The number of load balancers among which the large layout divides the TCP Services of the default VPC.

ovn-northd and every ovn-controller process all VIPs of a load balancer again when one of them changes.
"""
_HAIRPIN: Final = {"hairpin_snat_ip": " ".join(HAIRPIN_SOURCES)}
_FLUSHING: Final = "FlushingBalancer"
"""World table: True for each existing load balancer that has `ct_flush`. Key: name."""
AFFINITY_TIMEOUT: Final = "AffinityTimeout"
"""World table: the `affinity_timeout` of each existing load balancer. Key: name."""


def load_balancers(reader: Reader, vpc: str, opts: Options) -> Iterator[Item]:
    """Yield the six standard load balancers of a VPC and those for its EIPs, without VIPs."""
    for protocol in PROTOCOLS:
        for session in (False, True):
            balancer_name = opts.load_balancer(vpc, protocol, session)
            yield _row(reader, vpc, balancer_name, protocol, session=session)
    for balancer in eip_balancers(reader, vpc):
        yield balancer.row(reader)
    for name in shards(vpc, opts):
        yield _row(reader, vpc, name, "tcp", session=False)


def shards(vpc: str, opts: Options) -> list[str]:
    """Return the names of the load balancers that share a VPC's TCP Services, or none."""
    if not opts.large or vpc != opts.cluster_router:
        return []
    return [_shard(vpc, number) for number in range(SHARDS)]


def balancer_of(service: str, vpc: str, protocol: str, opts: Options, *, session: bool) -> str:
    """Return the name of the load balancer for a Service's cluster IPs."""
    if opts.large and vpc == opts.cluster_router and protocol == "tcp" and not session:
        return _shard(vpc, zlib.crc32(service.encode()) % SHARDS)
    return opts.load_balancer(vpc, protocol, session)


def _shard(vpc: str, number: int) -> str:
    return f"vpc-{vpc}-shard{number}-tcp-load"


class OtherBalancer(NamedTuple):
    """A special-purpose load balancer of a VPC, in addition to the six standard ones."""

    vpc: str
    purpose: str
    """One of:

    - ROUTER: external connections through the VPC's router.
    - NODE_PORTS: VIPs on node addresses.
    - OUTER: `externalIPs` and LoadBalancer addresses.
    - EIPS: the addresses of NAT rules, for connections from inside the VPC.
    - EIPS_OF_SERVICES: the same for TCP ports that lead to a Service, whose connections outlive their endpoint.
    - AFFINITY: Services whose session affinity expires after `seconds`.
    """
    protocol: str
    session: bool
    seconds: int = 0

    @property
    def name(self) -> str:
        """The name of the Load_Balancer row."""
        purpose = f"{self.purpose}-{self.seconds}" if self.seconds else self.purpose
        return f"vpc-{self.vpc}-{purpose}-{_name_suffix(self.protocol, self.session)}"

    def row(self, reader: Reader) -> Row:
        """Return the Load_Balancer row, without VIPs."""
        more = {} if self.purpose == ROUTER else {**_HAIRPIN}
        if self.seconds:
            more["affinity_timeout"] = str(self.seconds)
        if self.purpose == EIPS:
            # OVN then ends a deleted rule's connections in every conntrack zone, so also those from outside.
            more["ct_flush"] = "true"
        # With a source hash, a client would return to the same endpoint even after the timeout.
        by_hash = self.session and not self.seconds
        return _row(reader, self.vpc, self.name, self.protocol, more, session=by_hash)


def eip_balancers(reader: Reader, vpc: str) -> list[OtherBalancer]:
    """Return the load balancers with which the switches of a VPC with an external port serve its EIPs."""
    if not options(reader).enable_lb or not reader.query(attached_subnets, vpc):
        return []
    of_rules = [OtherBalancer(vpc, EIPS, protocol, session=False) for protocol in PROTOCOLS]
    return [*of_rules, OtherBalancer(vpc, EIPS_OF_SERVICES, "tcp", session=False)]


class NearBalancer(NamedTuple):
    """A template load balancer with per-node backends (`services/topology.py`). OVN needs one per address family."""

    vpc: str
    protocol: str
    version: int
    session: bool

    @property
    def name(self) -> str:
        """The name of the Load_Balancer row."""
        return f"vpc-{self.vpc}-near{self.version}-{_name_suffix(self.protocol, self.session)}"

    def row(self, reader: Reader) -> Row:
        """Return the Load_Balancer row, without VIPs."""
        return _row(reader, self.vpc, self.name, self.protocol, _HAIRPIN, session=self.session, version=self.version)


class LocalBalancer(NamedTuple):
    """One Service's load balancer that uses only the backends on the client's node (`services/topology.py`).

    Each Service has its own, because `ip_port_mappings` can assign an address to only one node.
    """

    vpc: str
    service: str
    protocol: str
    session: bool

    @property
    def name(self) -> str:
        """The name of the Load_Balancer row."""
        return f"vpc-{self.vpc}-local-{self.service}-{_name_suffix(self.protocol, self.session)}"

    def row(self, reader: Reader) -> Row:
        """Return the Load_Balancer row, without VIPs."""
        more = {**_HAIRPIN, "distributed": "true"}
        return _row(reader, self.vpc, self.name, self.protocol, more, session=self.session)


def _name_suffix(protocol: str, session: bool) -> str:
    return f"{protocol}-sess-load" if session else f"{protocol}-load"


def _row(
    reader: Reader,
    vpc: str,
    name: str,
    protocol: str,
    more: Mapping[str, str] | None = None,
    *,
    session: bool,
    version: int = 0,
) -> Row:
    """Return a Load_Balancer row. `version` is the address family of a template load balancer.

    Session affinity uses a hash of the source address. OVN's `affinity_timeout` drops each client's first packets on
    the userspace datapath and keeps using deleted backends. It is preserved where Kube-OVN set it, and otherwise set
    only on request.

    `ct_flush` moves UDP clients as soon as their endpoint starts to terminate. In the default VPC, the node agents move
    them when kube-proxy would, so the option is not added there. An existing one is kept, because removing it makes OVN
    flush every client.
    """
    opts = options(reader)
    fields = frozenset(
        field for field in ("ip_src", "ipv6_src") if reader.get("Schema", f"Load_Balancer.selection_fields:{field}")
    )
    complete = not (unknown(reader, "Service") or unknown(reader, "EndpointSlice"))
    values = {"prefer_local_backend": str(opts.prefer_local_backend).lower()}
    if version:
        values |= {"template": "true", "address-family": f"ipv{version}"}
    elif session:
        timeout = _affinity_timeout(reader, name, opts)
        if timeout:
            values["affinity_timeout"] = timeout
    if protocol == "udp" and not session and (vpc != opts.cluster_router or reader.get(_FLUSHING, name)):
        values["ct_flush"] = "true"
    values |= more or {}
    chosen_by = fields if session else frozenset[str]()
    return load_balancer(name, protocol, values, complete=complete, selection_fields=chosen_by)


def _affinity_timeout(reader: Reader, name: str, opts: Options) -> str | None:
    """Return the timeout that the flag requests. Without the flag, return that of the existing row."""
    if opts.session_affinity:
        return str(AFFINITY_SECONDS) if opts.session_affinity == TIMEOUT else None
    existing: str | None = reader.get(AFFINITY_TIMEOUT, name)
    return existing


def _affinity(uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    return str(key), (row.get("options") or {}).get("affinity_timeout")


def _flushing(uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    return str(key), (row.get("options") or {}).get("ct_flush") == "true" or None


FACTS: Final = (Fact("Load_Balancer", AFFINITY_TIMEOUT, _affinity), Fact("Load_Balancer", _FLUSHING, _flushing))


def is_extra_balancer(row: StoredRow) -> bool:
    """Return whether a row is a VPC's load balancer beyond Kube-OVN's six, such as `vpc-blue-eips-tcp-load`."""
    if not (row.table == "Load_Balancer" and row.name.startswith("vpc-") and row.name.endswith("-load")):
        return False
    usual = re.fullmatch(r"vpc-(.+?)-(?:tcp|udp|sctp)(?:-sess)?-load", row.name)
    return usual is None or usual[1] not in row.routers
