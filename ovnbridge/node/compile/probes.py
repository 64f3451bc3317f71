"""Redirects kubelet probes of pods in custom VPCs, which the node cannot reach (`--enable-tproxy`).

Connections from the host to such a pod's probe ports go to `node/probes/relay.py`, which connects from inside the pod's
network namespace. The relay accepts before it knows whether the pod does, so a TCP probe would always succeed. TCP
probes of ports that are not in `LISTENING` are therefore rejected here.

The rules cannot tell the kubelet from other processes of the host. So a pod's address is not relayed if the host needs
it for something else, as `_may_relay` decides.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.grants import INDEX as GRANTS
from ovnbridge.engine.grants import published_grants
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Index
from ovnbridge.model.address import contains
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Container, EndpointSlice, Pod
from ovnbridge.model.resource import ENDPOINT_SLICE, POD, SUBNET
from ovnbridge.model.service import service_of
from ovnbridge.node.compile.options import OPTIONS, host_addresses, options
from ovnbridge.node.compile.outgoing import other_nodes
from ovnbridge.node.compile.rows import chain, element, member, nft_set
from ovnbridge.node.compile.subnets import FAMILIES, family, prefixes
from ovnbridge.node.plan import validated

LISTENING: Final = "ListeningPort"
"""The World table whose keys are the `Target.key` values of listening ports."""
SETS: Final = {f"{name}{ending}": word for name in ("probes", "probes-closed") for ending, word in FAMILIES}
"""The sets of relayed and of rejected targets, each with the nft keyword of its IP family."""
_ADDRESSES: Final = ".kubernetes.io/ip_address"
_LOOPBACK: Final = {"4": "127.0.0.1", "6": "[::1]"}
_API_SERVER: Final = "default/kubernetes"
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


def targets(reader: Reader, key: str) -> tuple[Target, ...]:
    """Return the probe targets of a pod in a custom VPC. This is a memoised query."""
    pod = reader.get(Pod, key)
    if pod is None or not options(reader).probe_relay or pod.status.phase in ("Succeeded", "Failed"):
        return ()
    addresses = tuple(entry.ip for entry in pod.status.pod_ips or ())
    if not addresses or not _in_custom_vpc(reader, pod, addresses):
        return ()
    addresses = tuple(address for address in addresses if _may_relay(reader, pod.metadata.namespace, address))
    ports: dict[int, bool] = {}
    for container in (*(pod.spec.containers or ()), *(pod.spec.init_containers or ())):
        for port, only_opened in _ports(container):
            ports[port] = ports.get(port, False) or only_opened
    return tuple(Target(address, port, opened) for address in addresses for port, opened in sorted(ports.items()))


def _may_relay(reader: Reader, namespace: str, address: str) -> bool:
    """Return whether a pod may get this node's connections to its address. A public address needs a grant."""
    if any(contains(cidr, address) for cidr in reader.query(_cluster_ranges)):
        return False
    is_private = any(contains(cidr, address) for cidr in _PRIVATE)
    return is_private or reader.query(published_grants, namespace).may_take(address)


def _cluster_ranges(reader: Reader) -> tuple[str, ...]:
    """Return the addresses of nodes, the API server, Services and the default VPC. This is a memoised query."""
    cidrs = [*host_addresses(reader), *other_nodes(reader), *options(reader).service_cidrs]
    for name in reader.keys("Subnet"):
        cidrs += reader.query(_of_default_vpc, name)
    for key in reader.by("service-slices", _API_SERVER):
        endpoint_slice = reader.get(EndpointSlice, key)
        if endpoint_slice is not None:
            cidrs += (address for endpoint in endpoint_slice.endpoints or () for address in endpoint.addresses or ())
    return prefixes(",".join(cidrs))


def _of_default_vpc(reader: Reader, name: str) -> tuple[str, ...]:
    subnet = reader.get(Subnet, name)
    if subnet is None or subnet.spec.vpc != options(reader).cluster_router or not validated(subnet):
        return ()
    return prefixes(subnet.spec.cidr_block)


def _in_custom_vpc(reader: Reader, pod: Pod, addresses: tuple[str, ...]) -> bool:
    """Return whether the pod's primary network, the one that has its `status.podIPs`, is in a custom VPC."""
    annotated = pod.metadata.all_annotations()
    for name, text in annotated.items():
        if name.endswith(_ADDRESSES) and {*addresses} <= {*text.split(",")}:
            subnet_name = annotated.get(name.replace("/ip_address", "/logical_switch"), "")
            subnet = reader.get(Subnet, subnet_name)
            return subnet is not None and subnet.spec.vpc not in ("", options(reader).cluster_router)
    return False


def _ports(container: Container) -> Iterator[tuple[int, bool]]:
    names = {port.name: port.container_port for port in container.ports or () if port.name}
    for probe in (container.startup_probe, container.readiness_probe, container.liveness_probe):
        if probe is None:
            continue
        for target in (probe.http_get, probe.tcp_socket, probe.grpc):
            if target is None or target.host:
                continue
            port = target.port if isinstance(target.port, int) else names.get(target.port, 0)
            if 0 < port < 65536:
                yield port, target is probe.tcp_socket


def waiting(reader: Reader) -> tuple[Target, ...]:
    """Return all targets of `tcpSocket` probes, whose listening state is needed. This is a memoised query."""
    all_targets = (target for key in reader.keys("Pod") for target in reader.query(targets, key))
    return tuple(target for target in all_targets if target.only_opened)


def _rules(reader: Reader, _: str) -> Iterator[Item]:
    relay = options(reader).probe_relay
    if not relay:
        return
    for name, word in SETS.items():
        yield nft_set(name, f"typeof {word} daddr . tcp dport;")
    redirect = [
        f"{word} daddr . tcp dport @probes{ending} dnat {word} to {_LOOPBACK[ending]}:{relay}"
        for ending, word in FAMILIES
    ]
    reject = [f"{word} daddr . tcp dport @probes-closed{ending} reject with tcp reset" for ending, word in FAMILIES]
    yield chain("probes", redirect, hook="nat output -105")
    yield chain("probes-refused", reject, hook="filter output -110")


def _pod(reader: Reader, key: str) -> Iterator[Item]:
    for target in reader.query(targets, key):
        served = not target.only_opened or reader.get(LISTENING, target.key)
        yield member(f"probes{'' if served else '-closed'}{family(target.address)}", target.key)


FEATURE = Feature(
    name="probes",
    kinds=(Kind(POD, Pod), Kind(SUBNET, Subnet), Kind(ENDPOINT_SLICE, EndpointSlice)),
    units=(Unit("probe-rules", OPTIONS, _rules), Unit("probes", "Pod", _pod)),
    indexes=(Index("service-slices", "EndpointSlice", service_of), GRANTS),
)
