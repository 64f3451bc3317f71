"""Keeps the kubelet's probes of pods in custom VPCs, which the node cannot reach, out of other networks.

With `--enable-tproxy`, connections from the host to such a pod's probe ports go to `node/probes/relay.py`, which
connects from inside the pod's network namespace. The relay accepts before it knows whether the pod does, so a TCP probe
would always succeed. TCP probes of ports that are not in `LISTENING` are therefore rejected here. Without the flag, all
probes are rejected. In a VPC with cluster access, probes need neither: they go through the VPC's link.

The rules cannot tell the kubelet from other processes of the host. So they leave out an address that the host needs for
something else, as `_may_take` decides. A probe would then reach that other holder, so such a pod does not start.
Nor can the rules tell two pods with one address and probe port apart. If either has cluster access, the second waits.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

import msgspec

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.grants import INDEX as GRANTS
from ovnbridge.engine.grants import published_grants
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.address import contains, prefixes, split
from ovnbridge.model.cluster_access import is_unrouted
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kernel import Guard
from ovnbridge.model.kube import EndpointSlice, Pod
from ovnbridge.model.names import annotation
from ovnbridge.model.probes import probed_ports
from ovnbridge.model.resource import ENDPOINT_SLICE, POD, SUBNET
from ovnbridge.model.service import service_of
from ovnbridge.node.compile import guards
from ovnbridge.node.compile.access import links, marks, platform, records
from ovnbridge.node.compile.access.marks import Way
from ovnbridge.node.compile.cluster_ranges import INDEX as RANGES
from ovnbridge.node.compile.cluster_ranges import cluster_ranges
from ovnbridge.node.compile.endpoints import has_custom_vpc
from ovnbridge.node.compile.families import family_of
from ovnbridge.node.compile.options import OPTIONS, options, this_node
from ovnbridge.node.compile.pod_interfaces import interfaces, is_in_subnet
from ovnbridge.node.compile.rows import chain, element, entry, member, nft_set
from ovnbridge.node.compile.subnets import FAMILIES, family
from ovnbridge.node.plan import internal_ips

LISTENING: Final = "ListeningPort"
"""The World table whose keys are the `Target.key` values of listening ports."""
SETS: Final = {f"{name}{ending}": word for name in ("probes", "probes-closed") for ending, word in FAMILIES}
"""The sets of relayed and of rejected targets, each with the nft keyword of its IP family."""
_ADDRESSES: Final = ".kubernetes.io/ip_address"
_LOOPBACK: Final = {"4": "127.0.0.1", "6": "[::1]"}
_PRIVATE: Final = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7")
"""The ranges of RFC 1918, RFC 6598 and RFC 4193."""


class Target(msgspec.Struct, frozen=True):
    """A pod address and port that the kubelet probes."""

    address: str
    port: int
    only_opened: bool
    """Whether a `tcpSocket` probe uses the port. It checks only that the connection is accepted."""

    @property
    def key(self) -> str:
        """The address and port as a set element."""
        return element(self.address, self.port)


@memoised
def targets(reader: Reader, key: str) -> tuple[Target, ...]:
    """Return the probe targets of a pod in a custom VPC that this node relays or rejects."""
    pod = reader.get(Pod, key)
    ports = _probed_ports(reader, pod) if pod is not None and _is_alive(pod) else {}
    if pod is None or not ports:
        return ()
    addresses = _pod_ips(reader, pod)
    subnet = _custom_subnet(reader, pod, addresses)
    if subnet is None or not (options(reader).probe_relay or is_unrouted(subnet)):
        return ()
    addresses = tuple(address for address in addresses if _may_take(reader, pod.metadata.namespace, address))
    return tuple(Target(address, port, opened) for address in addresses for port, opened in sorted(ports.items()))


def start_problem(reader: Reader, key: str, addresses: tuple[str, ...]) -> str:
    """Return an error if the probes of a pod with these addresses would reach another pod or host, otherwise ""."""
    if problem := platform.start_problem(reader, key):
        return problem
    pod = reader.get(Pod, key)
    subnet = _custom_subnet(reader, pod, addresses) if pod is not None and _probed_ports(reader, pod) else None
    if pod is None or subnet is None or not is_unrouted(subnet):
        return ""
    # The kubelet probes one address: that in the family of the node's first.
    node = this_node(reader)
    version = next(iter(internal_ips(node)), 4) if node is not None else 4
    probed = next((address for address in addresses if family(address) == str(version)), addresses[0])
    if _may_take(reader, pod.metadata.namespace, probed):
        return _twin_problem(reader, pod, probed)
    return (
        f"the kubelet's probes would reach another pod or host, because the node uses {probed} outside vpc"
        f" {subnet.spec.vpc}: use exec probes, or give subnet {subnet.metadata.name} another private CIDR"
    )


def _twin_problem(reader: Reader, pod: Pod, address: str) -> str:
    """Return an error if a pod of another VPC on this node has the same probe target, and comes first."""
    ports = _probed_ports(reader, pod)
    for twin in _twins(reader, pod, address):
        shared = sorted(ports.keys() & _probed_ports(reader, twin).keys())
        has_access = any(reader.query(records.vpcs_of_pod, one.metadata.key) for one in (pod, twin))
        if shared and has_access and _rank(reader, twin) < _rank(reader, pod):
            return (
                f"the kubelet's probes would reach a pod of another VPC, which has {address} and the probe port"
                f" {shared[0]} on this node: if this pod gets no other address, delete it, or choose another node"
            )
    return ""


def _twins(reader: Reader, pod: Pod, address: str) -> Iterator[Pod]:
    """Yield the running or starting pods of this node that have an address in another custom subnet."""
    own = _custom_subnet(reader, pod, (address,))
    for other in filter(None, (reader.get(Pod, key) for key in reader.query(_pods_at, address))):
        subnet = _custom_subnet(reader, other, (address,))
        if _is_alive(other) and subnet is not None and own is not None and subnet.spec.vpc != own.spec.vpc:
            yield other


def _rank(reader: Reader, pod: Pod) -> tuple[bool, str, str]:
    """Order twins: a connected pod comes first, and then the older one."""
    return not _pod_ips(reader, pod), pod.metadata.creation_timestamp, pod.metadata.key


def _is_alive(pod: Pod) -> bool:
    return pod.status.phase not in ("Succeeded", "Failed")


@memoised
def _pods_at(reader: Reader, address: str) -> tuple[str, ...]:
    """Return the pods that the kubelet probes at an address, or soon will."""
    return reader.query(_pods_by_address).get(address, ())


@memoised
def _pods_by_address(reader: Reader) -> Mapping[str, tuple[str, ...]]:
    pods: dict[str, tuple[str, ...]] = {}
    for key in reader.keys("Pod"):
        for address in reader.query(_present_or_expected_ips, key):
            pods[address] = (*pods.get(address, ()), key)
    return pods


@memoised
def _present_or_expected_ips(reader: Reader, key: str) -> tuple[str, ...]:
    """Return a pod's addresses.

    Two pods that connect at once must see each other. So until then the annotations count, but only for a subnet in
    which the controller has the namespace, and for one address of each family.
    """
    pod = reader.get(Pod, key)
    if pod is None:
        return ()
    if present := _pod_ips(reader, pod):
        return present
    subnet = pod.metadata.annotation(annotation("logical_switch"))
    record = reader.query(records.subnet_record, subnet)
    if record is None or pod.metadata.namespace not in record.namespaces:
        return ()
    annotated = split(pod.metadata.annotation(annotation("ip_address")))
    return tuple(address for address in annotated if address and is_in_subnet(reader, subnet, address))


def _pod_ips(reader: Reader, pod: Pod) -> tuple[str, ...]:
    """Return `status.podIPs`. The first probe comes before that status, so until then they are those of `eth0`."""
    if pod.status.pod_ips:
        return tuple(entry.ip for entry in pod.status.pod_ips)
    connected = reader.query(interfaces, pod.metadata.key)
    return next((interface.addresses for interface in connected if interface.is_primary), ())


def _probed_ports(reader: Reader, pod: Pod) -> dict[int, bool]:
    """Return the ports that the kubelet connects to, each with `Target.only_opened`."""
    with_hooks = records.is_in_use(reader) and bool(reader.query(records.vpcs_of_pod, pod.metadata.key))
    return probed_ports(pod.spec, with_hooks=with_hooks)


def _may_take(reader: Reader, namespace: str, address: str) -> bool:
    """Return whether this node's connections to a pod's address may be relayed or rejected.

    A public address needs a grant. Only the relay, which an administrator turns on, takes one of the node's own links.
    """
    if any(contains(cidr, address) for cidr in reader.query(_needed_ranges)):
        return False
    is_private = any(contains(cidr, address) for cidr in _PRIVATE)
    return is_private or reader.query(published_grants, namespace).may_take(address)


@memoised
def _needed_ranges(reader: Reader) -> tuple[str, ...]:
    ranges = reader.query(cluster_ranges)
    if options(reader).probe_relay:
        ranges = ranges._replace(host_networks=(), physical_subnets=())
    return prefixes(",".join(ranges.all()))


def _custom_subnet(reader: Reader, pod: Pod, addresses: tuple[str, ...]) -> Subnet | None:
    """Return the subnet in which a pod has these addresses, if it is in a custom VPC."""
    if not addresses:
        return None
    connected = reader.query(interfaces, pod.metadata.key)
    names = [
        interface.subnet for interface in connected if interface.is_primary and addresses[0] in interface.addresses
    ]
    for name in names or _annotated_subnets(reader, pod, addresses[0]):
        subnet = reader.get(Subnet, name)
        if subnet is not None and subnet.spec.vpc not in ("", options(reader).cluster_router):
            return subnet
    return None


def _annotated_subnets(reader: Reader, pod: Pod, address: str) -> Iterator[str]:
    """Yield the subnets in which a pod that is not connected claims an address."""
    annotated = pod.metadata.all_annotations()
    for name, text in annotated.items():
        if name.endswith(_ADDRESSES) and address in text.split(","):
            subnet = annotated.get(name.replace("/ip_address", "/logical_switch"), "")
            if is_in_subnet(reader, subnet, address):
                yield subnet


@memoised
def waiting(reader: Reader) -> tuple[Target, ...]:
    """Return all targets of `tcpSocket` probes, whose listening state is needed."""
    if not options(reader).probe_relay:
        return ()
    all_targets = (target for key in reader.keys("Pod") for target in reader.query(targets, key))
    return tuple(target for target in all_targets if target.only_opened)


def _rules(reader: Reader, _: str) -> Iterator[Item]:
    relay = options(reader).probe_relay
    if not relay and not reader.query(has_custom_vpc):
        return
    for name, word in SETS.items():
        yield nft_set(name, f"typeof {word} daddr . tcp dport;")
    redirect = [
        f"{word} daddr . tcp dport @probes{ending} dnat {word} to {_LOOPBACK[ending]}:{relay}"
        for ending, word in FAMILIES
    ]
    reject = [f"{word} daddr . tcp dport @probes-closed{ending} reject with tcp reset" for ending, word in FAMILIES]
    if relay:
        yield guards.guarding(chain("probes", redirect, hook="nat output -105"))
    yield guards.guarding(chain("probes-refused", reject, hook="filter output -110"))


def _way_to(reader: Reader, key: str, target: Target) -> Way | None:
    """Return the link through which a probe reaches its pod, if it has one and no connected twin has the target."""
    pod = reader.get(Pod, key)
    if pod is None or not records.is_in_use(reader):
        return None
    if any(target.key in _target_keys(reader, twin) for twin in _twins(reader, pod, target.address)):
        return None
    vpcs = [one.vpc for one in reader.query(records.attachments, key) if one.address == target.address]
    return reader.query(links.way_into, vpcs[0]) if vpcs else None


def _target_keys(reader: Reader, pod: Pod) -> set[str]:
    return {target.key for target in reader.query(targets, pod.metadata.key)}


def _pod(reader: Reader, key: str) -> Iterator[Item]:
    for target in reader.query(targets, key):
        if way := _way_to(reader, key, target):
            entering = way.entering()
            yield entering
            probed = element(target.address, "tcp", target.port)
            yield entry(marks.PROBES.holding(target.address), probed, f"goto {entering.key}")
            yield guards.added_to("access-services-own", _guard(target))
            continue
        served = options(reader).probe_relay and (not target.only_opened or reader.get(LISTENING, target.key))
        yield member(f"probes{'' if served else '-closed'}{family(target.address)}", target.key)
        yield guards.added_to("probes" if served else "probes-refused", _guard(target))


def _guard(target: Target) -> Guard:
    """Without its rule, a probe would reach the pod or host that has its address outside the VPC."""
    probe = f"{family_of(target.address).daddr} {target.address} tcp dport {target.port}"
    return Guard("probes", "output", guards.FIRST, probe)


FEATURE = Feature(
    name="probes",
    kinds=(Kind(POD, Pod), Kind(SUBNET, Subnet), Kind(ENDPOINT_SLICE, EndpointSlice)),
    units=(Unit("probe-rules", OPTIONS, _rules), Unit("probes", "Pod", _pod)),
    indexes=(
        Index("service-slices", "EndpointSlice", service_of),
        GRANTS,
        RANGES,
    ),
    tables=(LISTENING,),
)
