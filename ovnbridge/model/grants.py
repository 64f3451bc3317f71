"""The permissions that an administrator grants with a Namespace's labels and annotations, for `--tenancy=strict`.

Only the controller watches Namespaces. Node agents and speakers read a summary that it writes to the join Subnet
(`engine/grants.py`).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

import msgspec
from msgspec.structs import replace

from ovnbridge.model import address
from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.kube import Namespace, Service

NETWORK_ADMIN: Final = "ovnbridge.io/network-admin"
"""Label that exempts a Namespace from strict tenancy."""
EXTERNAL_IPS: Final = "ovnbridge.io/external-ips"
"""Annotation of a Namespace: addresses and CIDRs that the cluster does not allocate and that its objects may use."""
MIRROR_TARGETS: Final = "ovnbridge.io/mirror-targets"
"""Annotation of a Namespace: addresses and CIDRs to which nodes may send copies of its pods' packets."""
ALLOW_BGP: Final = "ovnbridge.io/allow-bgp"
"""Annotation of a Namespace: "true" lets its pods and Services request BGP announcements."""
ALLOW_DATABASES: Final = "ovnbridge.io/allow-databases"
"""Annotation of a Namespace: "true" lets its pods connect to the client ports of OVN NB and SB."""
DATABASE_CLIENTS: Final = "ovnbridge.io/database-clients"
"""Annotation of the join Subnet: the addresses of those pods, comma-separated."""
DATABASE_HOSTS: Final = "ovnbridge.io/allow-databases-from"
"""Annotation of the join Subnet: the addresses and CIDRs of the hosts outside that may connect to OVN's ports."""
NODE_ADDRESSES: Final = "ovnbridge.io/node-addresses"
"""Message: the addresses of all nodes, comma-separated."""
APPROVED_ENDPOINTS: Final = "ovnbridge.io/approved-endpoints"
"""Message: by Service, the permitted addresses of its hand-written endpoints, in JSON. Only with strict tenancy."""
PUBLISHED: Final = "ovnbridge.io/tenant-grants"
"""Annotation of the join Subnet: the grants by namespace, in JSON. It is absent with `--tenancy=open`."""


class Grants(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, rename="camel"):
    """The grants of one namespace. `unrestricted` includes all others."""

    unrestricted: bool = False
    bgp: bool = False
    external_ips: tuple[str, ...] = ()
    mirror_targets: tuple[str, ...] = ()
    rule_ips: tuple[str, ...] = ()
    """Addresses of the SwitchLBRules and RouterLBRules that name the namespace. Only the summary has them."""

    def may_announce(self) -> bool:
        """Return whether speakers honour the `bgp` annotation of the namespace's objects."""
        return self.unrestricted or self.bgp

    def may_take(self, host: str) -> bool:
        """Return whether the namespace may use an address that the cluster does not allocate."""
        return self.unrestricted or _within(self.external_ips, host)

    def may_mirror_to(self, host: str) -> bool:
        """Return whether nodes may send copies of the namespace's packets to an address."""
        return self.unrestricted or _within(self.mirror_targets, host)


NOTHING: Final = Grants()
EVERYTHING: Final = Grants(unrestricted=True)


def grants_of(namespace: Namespace) -> Grants:
    """Read the grants of a Namespace. An entry that `unreadable` reports grants nothing."""
    meta = namespace.metadata
    if meta.label(NETWORK_ADMIN) == "true":
        return EVERYTHING
    return Grants(
        bgp=meta.annotation(ALLOW_BGP) == "true",
        external_ips=tuple(filter(address.family, _entries(meta.annotation(EXTERNAL_IPS)))),
        mirror_targets=tuple(filter(address.family, _entries(meta.annotation(MIRROR_TARGETS)))),
    )


def unreadable(namespace: Namespace) -> Iterator[tuple[str, str]]:
    """Yield each grant annotation of a Namespace that has an invalid entry, with an error message."""
    meta = namespace.metadata
    for name in (EXTERNAL_IPS, MIRROR_TARGETS):
        for entry in _entries(meta.annotation(name)):
            if address.family(entry) is None:
                yield name, f"{entry!r} in annotation {name} grants nothing: write an address or a CIDR"
    for name in (ALLOW_BGP, ALLOW_DATABASES):
        if (text := meta.annotation(name)) not in ("", "true", "false"):
            yield name, f"{text!r} in annotation {name} grants nothing: write true or false"


def with_granted_addresses(service: Service, grants: Grants) -> Service:
    """Return the Service without the `externalIPs` that its namespace may not use."""
    given = service.spec.external_ips or ()
    kept = tuple(filter(grants.may_take, given))
    return service if kept == given else replace(service, spec=replace(service.spec, external_ips=kept or None))


def to_text(grants: Mapping[str, Grants]) -> str:
    """Encode grants by namespace as the value of `PUBLISHED`."""
    return msgspec.json.encode(grants, order="sorted").decode()


def from_text(text: str) -> Mapping[str, Grants]:
    """Decode the value of `PUBLISHED`. A malformed value grants nothing."""
    try:
        return msgspec.json.decode(text, type=dict[str, Grants])
    except INVALID_JSON:
        return {}


def _entries(text: str) -> list[str]:
    return [entry for part in text.split(",") if (entry := part.strip())]


def _within(ranges: Iterable[str], host: str) -> bool:
    version = address.host_family(host)
    spans = filter(None, map(_span, ranges))
    return any(v == version and low <= address.number_of(host) <= high for v, low, high in spans)


def _span(entry: str) -> tuple[int, int, int] | None:
    if address.family(entry) is None:
        return None
    if "/" not in entry:
        return address.span(entry)
    net = address.network(entry)
    return net.version, int(net.network_address), int(net.broadcast_address)
