"""What the check reads from a running cluster, and the form of a change."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final, NamedTuple

from ovnbridge.model import address
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.grants import EXTERNAL_IPS, Grants, grants_of
from ovnbridge.model.kube import Namespace
from ovnbridge.model.names import annotation, is_ovn
from ovnbridge.operations.installation.cluster import Json, annotations_of, identity, key_of, labels_of, name_of
from ovnbridge.ovsdb.log import WireTables

_PROBES: Final = ("livenessProbe", "readinessProbe", "startupProbe")


class Affected(NamedTuple):
    """An object, and the command that keeps its behaviour, if one does."""

    name: str
    command: str = ""


class Change(NamedTuple):
    """A row of the manual's table, in Markdown, and the function that finds its objects."""

    condition: str
    effect: str
    advice: str
    find: Callable[[Running], Iterable[Affected]]


def affected(manifest: Json, command: str = "") -> Affected:
    """Name an object."""
    return Affected(f"{manifest['kind']} {key_of(manifest)}", command)


def annotating(manifest: Json, key: str, value: str) -> str:
    """Return the command that annotates an object without a namespace."""
    return (
        f"kubectl annotate --overwrite {manifest['kind'].lower()} {name_of(manifest)} {shlex.quote(f'{key}={value}')}"
    )


def host_ports(pod: Json) -> list[Json]:
    """Return a pod's entries of `ports` that have a `hostPort`."""
    containers = pod["spec"].get("containers", ())
    return [port for container in containers for port in container.get("ports") or () if port.get("hostPort")]


def has_network_probe(pod: Json) -> bool:
    """Return whether the kubelet connects to a pod."""
    probes = (container.get(name) for container in pod["spec"].get("containers", ()) for name in _PROBES)
    return any("exec" not in probe for probe in filter(None, probes))


def pod_addresses(pod: Json) -> list[str]:
    """Return the addresses of a pod's first interface. Its owner can edit them, so only valid ones count."""
    return list(filter(address.host_family, annotations_of(pod).get(annotation("ip_address"), "").split(",")))


def is_within(host: str, cidr_blocks: Iterable[str]) -> bool:
    """Return whether any of the blocks has an address."""
    return any(address.valid_and_contains(block, host) for block in cidr_blocks)


@dataclass
class Running:
    """The cluster's objects by kind, and the flags of its controller and its agents."""

    objects: Mapping[str, list[Json]]
    flags: Mapping[str, str]
    northbound: WireTables = field(default_factory=dict)
    switch_settings: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    routed_cidrs: frozenset[str] = frozenset()
    """The destinations of the routes with a next hop in the nodes' main tables, apart from those through `ovn0`."""
    database_clients: Iterable[Affected] = ()

    def all(self, *kinds: str) -> list[Json]:
        """Return the objects of some kinds."""
        return [manifest for kind in kinds for manifest in self.objects.get(kind, ())]

    def get(self, kind: str, key: str) -> Json | None:
        """Return one object."""
        return self._by_key.get((kind, key))

    @cached_property
    def _by_key(self) -> dict[tuple[str, str], Json]:
        return {(manifest["kind"], key_of(manifest)): manifest for manifest in self.all(*self.objects)}

    def is_custom(self, subnet: Json | None) -> bool:
        """Return whether a Subnet is an overlay subnet of a custom VPC."""
        spec = subnet["spec"] if subnet else {}
        is_overlay = is_ovn(spec.get("provider", "ovn")) and not spec.get("vlan") and bool(spec.get("cidrBlock"))
        return is_overlay and spec.get("vpc", "") not in ("", self.flags.get("cluster-router", "ovn-cluster"))

    @cached_property
    def custom_subnets(self) -> list[Json]:
        return list(filter(self.is_custom, self.all("Subnet")))

    @cached_property
    def custom_pods(self) -> list[Json]:
        return [pod for pod in self.all("Pod") if self.is_custom(self.subnet_of(pod))]

    def subnet_of(self, pod: Json) -> Json | None:
        """Return the Subnet of a pod's first interface."""
        return self.get("Subnet", annotations_of(pod).get(annotation("logical_switch"), ""))

    def grants(self, manifest: Json) -> Grants:
        """Return what an object's namespace may do."""
        namespace = self.get("Namespace", identity(manifest)[1])
        if self.flags.get("tenancy") != "strict" or namespace is None:
            return Grants(unrestricted=True)
        return grants_of(convert(namespace, Namespace))

    def granting(self, wanted: Iterable[tuple[Json, str]]) -> Iterator[Affected]:
        """Name the objects that lack the grant for their address. A namespace gets one command for all of them."""
        lacking = [(manifest, host) for manifest, host in wanted if not self.grants(manifest).may_take(host)]
        for manifest, _ in lacking:
            namespace = self._by_key["Namespace", identity(manifest)[1]]
            hosts = [host for other, host in lacking if identity(other)[1] == name_of(namespace)]
            value = ",".join(filter(None, (annotations_of(namespace).get(EXTERNAL_IPS), *hosts)))
            yield affected(manifest, annotating(namespace, EXTERNAL_IPS, value))

    def hand_written_endpoints(self) -> Iterator[tuple[Json, str]]:
        """Yield each address that no selector has put into an EndpointSlice, with that slice."""
        for endpoints in self.all("EndpointSlice"):
            if labels_of(endpoints).get("endpointslice.kubernetes.io/managed-by") != "endpointslice-controller.k8s.io":
                yield from ((endpoints, entry["addresses"][0]) for entry in endpoints.get("endpoints") or ())

    def node_addresses(self, name: str = "") -> list[str]:
        """Return the addresses of one node, or of all."""
        nodes = [node for node in self.all("Node") if name in ("", name_of(node))]
        entries = (entry for node in nodes for entry in node.get("status", {}).get("addresses", ()))
        return [entry["address"] for entry in entries if entry["type"].endswith("IP")]

    def cluster_cidrs(self) -> list[str]:
        """Return the CIDRs of the default VPC and of the underlay subnets."""
        specs = (subnet["spec"] for subnet in self.all("Subnet") if not self.is_custom(subnet))
        return [spec["cidrBlock"] for spec in specs if spec.get("cidrBlock") and is_ovn(spec.get("provider", "ovn"))]
