"""The names and marks of the objects that the controller generates for a TenantNetwork.

A namespaced object cannot own a cluster-scoped one, so each generated object has a label with its network's UID. An
object counts as generated only if it also has the name that follows from its marks. So the controller neither changes
nor deletes a copy of one, or an administrator's object that happens to have such a name.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final, NamedTuple

import msgspec

from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.tenant import TenantSubnet
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.multus import NetworkAttachmentDefinition
from ovnbridge.model.names import OVN_PROVIDER

NAMESPACE_LABEL: Final = "ovnbridge.io/tenant-network"
"""Label of a Namespace. With the value `REQUIRED`, its pods start only in a tenant network."""
REQUIRED: Final = "required"

OWNER_UID: Final = "ovnbridge.io/owner-uid"
"""Label of a generated object: the UID of its TenantNetwork."""
OWNER: Final = "ovnbridge.io/owner"
"""Annotation of a generated object: its TenantNetwork, as `namespace/name`."""
SUBNET_NAME: Final = "ovnbridge.io/owner-subnet"
"""Annotation of a generated object other than the Vpc: the name of its entry in `spec.subnets`."""
SUBNET_REQUEST: Final = "ovnbridge.io/subnet-request"
"""Annotation of a generated Subnet: its entry in `spec.subnets` at its creation, as JSON."""
CLASS_NAME: Final = "ovnbridge.io/network-class"
EGRESS: Final = "ovnbridge.io/egress-mode"
GUESTS: Final = "ovnbridge.io/joined-by"
"""Annotations of a generated Vpc: the class, the egress mode in force, and the namespaces that have joined."""

NAME_PREFIX: Final = "tn-"
"""Without it, a tenant could choose a name that means something else, such as `ts-…` for a transit switch."""
_READABLE_LENGTH: Final = 40
_HASH_LENGTH: Final = 10


class Owner(NamedTuple):
    """One TenantNetwork. A later one with the same key has another UID."""

    key: str
    uid: str

    @property
    def namespace(self) -> str:
        """The namespace of the TenantNetwork."""
        return self.key.partition("/")[0]

    @property
    def text(self) -> str:
        """The owner as the key of an index."""
        return f"{self.key} {self.uid}"


@lru_cache(maxsize=8192)
def _generated_name(path: str) -> str:
    """The hash tells `a-b/c` from `a/b-c`, and long names from each other. The result fits a label's value."""
    readable = path.replace("/", "-")[:_READABLE_LENGTH].rstrip("-")
    digest = base64.b32encode(hashlib.sha256(path.encode()).digest()).decode().lower()
    return f"{NAME_PREFIX}{readable}-{digest[:_HASH_LENGTH]}"


def vpc_name(network: str) -> str:
    """Return the name of the Vpc of the TenantNetwork with this key."""
    return _generated_name(network)


def subnet_name(network: str, subnet: str) -> str:
    """Return the name of the Subnet for an entry of `spec.subnets`. Its OvnSnatRule has the same name."""
    return _generated_name(f"{network}/{subnet}")


def attachment_key(network: str, subnet: str) -> str:
    """Return the key of the NetworkAttachmentDefinition of a subnet that is not primary."""
    return f"{network}-{subnet}"


def provider_name(network: str, subnet: str) -> str:
    """Return the provider that connects that NetworkAttachmentDefinition with its Subnet."""
    namespace, _, name = attachment_key(network, subnet).partition("/")
    return f"{name}.{namespace}.{OVN_PROVIDER}"


def owner_of(value: Any | None) -> Owner | None:
    """Return the TenantNetwork for which a Vpc, Subnet, OvnSnatRule or attachment was generated, or None."""
    if value is None or OWNER_UID not in value.metadata.all_labels():
        return None
    metadata = value.metadata
    network = metadata.annotation(OWNER)
    if isinstance(value, Vpc):
        expected = vpc_name(network)
    elif isinstance(value, NetworkAttachmentDefinition):
        expected = attachment_key(network, metadata.annotation(SUBNET_NAME))
    else:
        expected = subnet_name(network, metadata.annotation(SUBNET_NAME))
    return Owner(network, metadata.label(OWNER_UID)) if metadata.key == expected else None


def without_none(values: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a merge patch as those of a new object, in which a value of None is left out."""
    return {name: value for name, value in values.items() if value is not None}


def request_of(subnet: Subnet) -> TenantSubnet | None:
    """Return the entry for which a Subnet was created, or None if that record is damaged."""
    try:
        return msgspec.json.decode(subnet.metadata.annotation(SUBNET_REQUEST), type=TenantSubnet)
    except (msgspec.DecodeError, RecursionError):
        return None


def has_chosen_cidr(subnet: Subnet) -> bool:
    """Return whether a tenant has chosen a Subnet's addresses. A damaged record counts as that."""
    request = request_of(subnet)
    return owner_of(subnet) is not None and (request is None or bool(request.cidr))
