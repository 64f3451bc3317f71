"""The load balancers of a VPC: six rows, one for each protocol, with and without session affinity.

`compile/vpcs/router.py` yields them; Services (`compile/services/service.py`) and load-balancer rules fill their VIPs.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from ovnbridge.compile.options import PROTOCOLS, TIMEOUT, Options, options, unknown
from ovnbridge.compile.rows import load_balancer
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.items import Item, Row
from ovnbridge.engine.reader import Reader
from ovnbridge.model.ovn import Key
from ovnbridge.model.service import AFFINITY_SECONDS

ROUTER: Final = "router"
NODE_PORTS: Final = "node-ports"
AFFINITY: Final = "affinity"
OUTER: Final = "outer"
HAIRPIN_SOURCES: Final = ("169.254.169.5", "fd69::5")
"""Source of a connection that a load balancer returns to the pod that opened it: addresses that nobody has.

OVN's default is the VIP, and OVN then returns to the pod whatever the pod sends to the VIP from the port that it
serves. Where the VIP is also a client's address, as a node's is, that client would get no more answers."""
_HAIRPIN: Final = {"hairpin_snat_ip": " ".join(HAIRPIN_SOURCES)}
_FLUSHING: Final = "FlushingBalancer"
"""World table: True for the load balancers that exist with `ct_flush`. Key: name."""
AFFINITY_TIMEOUT: Final = "AffinityTimeout"
"""World table: `affinity_timeout` of the load balancers that exist. Key: name."""


def load_balancers(reader: Reader, vpc: str, opts: Options) -> Iterator[Item]:
    """The rows, without VIPs."""
    for protocol in PROTOCOLS:
        for session in (False, True):
            yield _row(reader, vpc, opts.load_balancer(vpc, protocol, session), protocol, session=session)


class OtherBalancer(NamedTuple):
    """A load balancer of a VPC besides its six."""

    vpc: str
    purpose: str
    """ROUTER: for connections from outside, through the VPC's router. NODE_PORTS: with nodes' own addresses.
    OUTER: with `externalIPs` and LoadBalancer addresses.
    AFFINITY: for Services whose clients keep their endpoint for `seconds`."""
    protocol: str
    session: bool
    seconds: int = 0

    @property
    def name(self) -> str:
        """Its name in OVN."""
        purpose = f"{self.purpose}-{self.seconds}" if self.seconds else self.purpose
        return f"vpc-{self.vpc}-{purpose}-{self.protocol}-{'sess-load' if self.session else 'load'}"

    def row(self, reader: Reader) -> Row:
        """Its row, without VIPs."""
        more = {} if self.purpose == ROUTER else {**_HAIRPIN}
        if self.seconds:
            more["affinity_timeout"] = str(self.seconds)
        # By the hash of his address a client would come back to the same endpoint after that time.
        by_hash = self.session and not self.seconds
        return _row(reader, self.vpc, self.name, self.protocol, more, session=by_hash)


class NearBalancer(NamedTuple):
    """A load balancer whose backends are variables (`compile/services/topology.py`). OVN wants one for each family."""

    vpc: str
    protocol: str
    version: int
    session: bool

    @property
    def name(self) -> str:
        """Its name in OVN."""
        return f"vpc-{self.vpc}-near{self.version}-{self.protocol}-{'sess-load' if self.session else 'load'}"

    def row(self, reader: Reader) -> Row:
        """Its row, without VIPs."""
        return _row(reader, self.vpc, self.name, self.protocol, _HAIRPIN, session=self.session, version=self.version)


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
    """A client with session affinity stays with its backend by the hash of its address. OVN's `affinity_timeout` loses
    the first packets of every client in the userspace datapath and holds on to backends that are gone: it stands where
    Kube-OVN has written it, and is written only when a flag asks for it.

    `ct_flush` moves UDP senders as soon as their endpoint starts to terminate. In the default VPC the node agents move
    them when kube-proxy would, and the option only stays where it is: removing it makes OVN flush every sender.

    `version`: the family of one whose backends are variables.
    """
    opts = options(reader)
    fields = frozenset(
        field for field in ("ip_src", "ipv6_src") if reader.get("Schema", f"Load_Balancer.selection_fields:{field}")
    )
    complete = not (unknown(reader, "Service") or unknown(reader, "EndpointSlice"))
    values = {"prefer_local_backend": str(opts.prefer_local_backend).lower()}
    if version:
        values |= {"template": "true", "address-family": f"ipv{version}"}
    elif session and (timeout := _timeout(reader, name, opts)):
        values["affinity_timeout"] = timeout
    if protocol == "udp" and not session and (vpc != opts.cluster_router or reader.get(_FLUSHING, name)):
        values["ct_flush"] = "true"
    values |= more or {}
    chosen_by = fields if session else frozenset[str]()
    return load_balancer(name, protocol, values, complete=complete, selection_fields=chosen_by)


def _timeout(reader: Reader, name: str, opts: Options) -> str:
    if opts.session_affinity:
        return str(AFFINITY_SECONDS) if opts.session_affinity == TIMEOUT else ""
    return str(reader.get(AFFINITY_TIMEOUT, name) or "")


def _affinity(uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    return str(key), (row.get("options") or {}).get("affinity_timeout")


def _flushing(uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    return str(key), (row.get("options") or {}).get("ct_flush") == "true" or None


FACTS: Final = (Fact("Load_Balancer", AFFINITY_TIMEOUT, _affinity), Fact("Load_Balancer", _FLUSHING, _flushing))
