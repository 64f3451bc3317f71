"""The controller's flags for cluster access."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated

import msgspec

from ovnbridge.engine.option import Option
from ovnbridge.model import address
from ovnbridge.model.cluster_access import link_addresses


class AccessOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The flags of cluster access."""

    vpc_link_cidr: Annotated[
        tuple[str, ...],
        Option(
            "CIDRs between the nodes and each VPC with cluster access, one of each family, with at least 8 addresses;"
            " nothing else may use them (ovnbridge only)"
        ),
    ] = ("100.65.0.0/29", "fd00:100:65::/125")
    shared_services: Annotated[
        tuple[str, ...],
        Option(
            "Services, as namespace/name, that every VPC with cluster access reaches; kube-system/kube-dns stands"
            " for the cluster's DNS under any name (ovnbridge only)"
        ),
    ] = ("default/kubernetes", "kube-system/kube-dns")
    share_endpoints: Annotated[
        bool,
        Option(
            "let the grant of a Service cover its endpoints, because another program, such as Cilium, translates"
            " cluster IPs first; --enable-lb=false implies it (ovnbridge only)"
        ),
    ] = False
    closed_cidrs: Annotated[
        tuple[str, ...],
        Option("CIDRs that are closed to tenant networks, like the cluster's own ranges (ovnbridge only)"),
    ] = ()


def flag_problems(given: AccessOptions) -> Iterator[str]:
    """Yield the errors in the flags."""
    versions = [address.family(cidr) for cidr in given.vpc_link_cidr]
    if not versions or None in versions or len(set(versions)) < len(versions):
        yield f"--vpc-link-cidr {','.join(given.vpc_link_cidr)!r} must be one CIDR, or one of each family"
    else:
        try:
            for cidr in given.vpc_link_cidr:
                link_addresses(cidr)
        except ValueError as error:
            yield f"--vpc-link-cidr: {error}"
    for cidr in given.closed_cidrs:
        if address.family(cidr) is None:
            yield f"--closed-cidrs: {cidr!r} is no CIDR, such as 10.20.0.0/16"
    for key in given.shared_services:
        if not is_service_key(key):
            yield f"--shared-services: {key!r} is not of the form namespace/name"


def is_service_key(text: str) -> bool:
    """Return whether a text has the form `namespace/name`."""
    parts = text.split("/")
    return len(parts) == 2 and all(parts)
