"""Recognises a namespace that is moving into a tenant network, or out of one.

**The problem.** A running pod keeps its VPC. During a rolling update, a Service therefore has endpoints in two VPCs,
and so has its clients.

**The invariant.** OVN gives a pod only the endpoints of its own VPC. If there is none, the pod's node serves it,
because the Services of a moving namespace are shared with that namespace. A node uses all endpoints.

**Example.** The frontend of `shop` is still in the default VPC, and the last old pod of its backend ends. The backend's
cluster IP leaves the default VPC's load balancer, and the frontend's node leads the next connection into the network.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.indexes import NAMESPACES_BY_SUBNET, SUBNETS_IN_USE_BY_NAMESPACE
from ovnbridge.compile.options import options
from ovnbridge.compile.rows import acl
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs.cluster_access import any_asks
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.names import OVN_PROVIDER
from ovnbridge.model.ovn import Ref
from ovnbridge.model.tenant_objects import owner_of

SERVICES: Final = Index("services-by-namespace", "Service", lambda service: (service.metadata.namespace,))


@memoised
def is_moving(reader: Reader, namespace: str) -> bool:
    """Return whether a namespace has pods in a tenant network, and in another or the default VPC."""
    default = options(reader).cluster_router
    vpcs = set()
    for name in reader.by(SUBNETS_IN_USE_BY_NAMESPACE, namespace):
        subnet = reader.query(described, name)
        if subnet is None or subnet.spec.vlan or subnet.spec.provider not in ("", OVN_PROVIDER):
            continue
        if subnet.spec.vpc in ("", default) or owner_of(subnet) is not None:
            vpcs.add(subnet.spec.vpc or default)
    return len(vpcs) > 1


def services_of(reader: Reader, namespace: str) -> list[str]:
    """Return a namespace's Services while it moves."""
    return reader.by(SERVICES.name, namespace) if namespace and reader.query(is_moving, namespace) else []


def _tracking(reader: Reader, name: str) -> Iterator[Item]:
    """Make a switch track all connections while a namespace moves to it or from it.

    OVN takes each packet of an untracked connection for a new one. A connection that a node has translated would so be
    translated again, to another pod, when its cluster IP enters the load balancer. The ACL matches no packet.
    """
    view = reader.query(subnet_view, name)
    if (
        view is not None
        and view.is_ovn
        and any(reader.query(is_moving, one) for one in reader.by(NAMESPACES_BY_SUBNET, name))
    ):
        yield acl(Ref("Logical_Switch", name), "from-lport", 0, "0", "allow-related", ids={"parent": name})


UNIT: Final = Unit("tracking-while-moving", "Subnet", _tracking, any_asks)
