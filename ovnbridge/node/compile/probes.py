"""Kubelets' probes of pods in custom VPCs, which a node does not reach (`--enable-tproxy`).

What this node sends to such a pod's probe ports is led to `node/probes/relay.py`, which goes on from inside the pod's
network namespace. That one has said yes before the pod has: to a probe that only asks whether a port is open, a closed
one is refused here. `LISTENING` says which are open.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Container, Pod
from ovnbridge.model.resource import POD, SUBNET
from ovnbridge.node.compile.options import OPTIONS, options
from ovnbridge.node.compile.rows import chain, element, member, nft_set
from ovnbridge.node.compile.subnets import FAMILIES, family

LISTENING: Final = "ListeningPort"
"""World table of the `Target.key` of open ports."""
SETS: Final = {f"{name}{ending}": word for name in ("probes", "probes-closed") for ending, word in FAMILIES}
"""Sets of the targets that are served and that are refused, with nft's word for their family."""
_ADDRESSES: Final = ".kubernetes.io/ip_address"
_LOOPBACK: Final = {"4": "127.0.0.1", "6": "[::1]"}


class Target(msgspec.Struct, frozen=True):
    """A port of a pod that its kubelet asks."""

    address: str
    port: int
    only_opened: bool
    """Whether there is a probe that sends nothing: an open port is all that it wants."""

    @property
    def key(self) -> str:
        """Address and port, as the set's element."""
        return element(self.address, self.port)


def targets(reader: Reader, key: str) -> tuple[Target, ...]:
    """The ports of a pod that probes go to, if it is in a custom VPC (memoised question)."""
    pod = reader.get(Pod, key)
    if pod is None or not options(reader).probe_relay or pod.status.phase in ("Succeeded", "Failed"):
        return ()
    addresses = tuple(found.ip for found in pod.status.pod_ips or ())
    if not addresses or not _in_custom_vpc(reader, pod, addresses):
        return ()
    ports: dict[int, bool] = {}
    for container in (*(pod.spec.containers or ()), *(pod.spec.init_containers or ())):
        for port, only_opened in _ports(container):
            ports[port] = ports.get(port, False) or only_opened
    return tuple(Target(address, port, opened) for address in addresses for port, opened in sorted(ports.items()))


def _in_custom_vpc(reader: Reader, pod: Pod, addresses: tuple[str, ...]) -> bool:
    """Of several networks, the one counts whose addresses Kubernetes has for the pod's."""
    notes = pod.metadata.all_annotations()
    for name, text in notes.items():
        if name.endswith(_ADDRESSES) and {*addresses} <= {*text.split(",")}:
            subnet = reader.get(Subnet, notes.get(name.replace("/ip_address", "/logical_switch"), ""))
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
    """All targets of which it must be known whether they are open (memoised question)."""
    return tuple(target for key in reader.keys("Pod") for target in reader.query(targets, key) if target.only_opened)


def _rules(reader: Reader, _: str) -> Iterator[Item]:
    relay = options(reader).probe_relay
    if not relay:
        return
    for name, word in SETS.items():
        yield nft_set(name, f"typeof {word} daddr . tcp dport;")
    lead = [f"{word} daddr . tcp dport @probes{n} dnat {word} to {_LOOPBACK[n]}:{relay}" for n, word in FAMILIES]
    refuse = [f"{word} daddr . tcp dport @probes-closed{n} reject with tcp reset" for n, word in FAMILIES]
    yield chain("probes", lead, hook="nat output -105")
    yield chain("probes-refused", refuse, hook="filter output -110")


def _pod(reader: Reader, key: str) -> Iterator[Item]:
    for target in reader.query(targets, key):
        served = not target.only_opened or reader.get(LISTENING, target.key)
        yield member(f"probes{'' if served else '-closed'}{family(target.address)}", target.key)


FEATURE = Feature(
    name="probes",
    kinds=(Kind(POD, Pod), Kind(SUBNET, Subnet)),
    units=(Unit("probe-rules", OPTIONS, _rules), Unit("probes", "Pod", _pod)),
)
