"""Determines the subnets of a Namespace and writes them to its annotations."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.compile.addresses.ippool import namespace_pools
from ovnbridge.compile.indexes import SUBNETS_BY_NAMESPACE, SUBNETS_WITH_SELECTORS
from ovnbridge.compile.options import STRICT, options
from ovnbridge.compile.selector import matches
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs.router import default_switch, preferred_subnet, vpc_of_namespace
from ovnbridge.compile.workloads.tenant_namespaces import requires_network, tenant_vpc
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import Annotations, Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Namespace
from ovnbridge.model.names import annotation
from ovnbridge.model.resource import NAMESPACE


@memoised
def namespace_subnets(reader: Reader, name: str) -> tuple[str, ...]:
    """Return a namespace's subnets. The first one is the default for its pods.

    Invalid subnets are included, so that their pods wait instead of joining another network. With strict tenancy,
    the pods of a custom VPC that has no subnet for them wait too.
    """
    namespace = reader.get(Namespace, name)
    if namespace is None:
        return ()
    if tenant := reader.query(tenant_vpc, name):
        return _in_tenant_network(reader, name, *tenant)
    return () if reader.query(requires_network, name) else _bound_subnets(reader, namespace)


def _bound_subnets(reader: Reader, namespace: Namespace) -> tuple[str, ...]:
    """Return the subnets of a namespace that has no tenant network."""
    name = namespace.metadata.name
    opts = options(reader)
    bound: dict[str, None] = {}
    for subnet in reader.by(SUBNETS_BY_NAMESPACE, name):
        bound[subnet] = None
    labels = namespace.metadata.all_labels()
    for subnet in reader.by(SUBNETS_WITH_SELECTORS, ""):
        selecting = reader.get(Subnet, subnet)
        if selecting is not None and any(matches(selector, labels) for selector in selecting.spec.namespace_selectors):
            bound[subnet] = None
    vpc = reader.query(vpc_of_namespace, name)
    preferred = reader.query(preferred_subnet, vpc)
    view = reader.query(subnet_view, preferred)
    if name != "kube-system" and view is not None and view.vpc == vpc:
        bound = {preferred: None, **bound}
    if not bound:
        if of_vpc := preferred or reader.query(default_switch, vpc):
            return (of_vpc,)
        return () if vpc != opts.cluster_router and opts.tenancy == STRICT else (opts.default_ls,)
    # Keep the annotation's order while the set is unchanged, because new pods use the first subnet.
    written = tuple(namespace.metadata.annotation(annotation("logical_switch")).split(","))
    computed = tuple(bound)
    if sorted(written) != sorted(computed):
        return computed
    if preferred in bound and written[0] != computed[0]:
        return computed
    return written


def _in_tenant_network(reader: Reader, namespace: str, vpc: str, primary: str) -> tuple[str, ...]:
    """Return the primary subnet, and those that an administrator has added to its VPC. A full one leads to no other."""
    listing = (reader.query(described, name) for name in reader.by(SUBNETS_BY_NAMESPACE, namespace))
    in_vpc = (subnet.metadata.name for subnet in listing if subnet is not None and subnet.spec.vpc == vpc)
    return tuple(filter(None, dict.fromkeys((primary, *in_vpc))))


def _namespace(reader: Reader, name: str) -> Iterator[Item]:
    if reader.get(Namespace, name) is None:
        return
    names = reader.query(namespace_subnets, name)
    queried = (reader.query(subnet_view, subnet) for subnet in names)
    views = [view for view in queried if view is not None]
    if len(views) < len(names):
        return
    yield Annotations(
        "Namespace",
        name,
        {
            annotation("ip_pool"): ",".join(reader.query(namespace_pools, name)) or None,
            annotation("logical_switch"): ",".join(view.name for view in views) or None,
            annotation("cidr"): ";".join(view.cidr_block for view in views) if views else None,
            annotation("exclude_ips"): ";".join(",".join(view.exclude_ips) for view in views) if views else None,
        },
    )


FEATURE = Feature(
    name="namespace",
    kinds=(Kind(NAMESPACE, Namespace),),
    units=(Unit("namespace", "Namespace", _namespace),),
    writes=(Write(NAMESPACE, ("patch",)),),
)
