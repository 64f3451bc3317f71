"""The doctor's address checks, which compare IP objects, pods, pod annotations and switch ports."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from ovnbridge.compile.lease import addressed, lease_value, occupies, reserved
from ovnbridge.compile.options import external_id, ours
from ovnbridge.compile.pods import u2o_gateway
from ovnbridge.compile.pods.previous_cidr import CONNECTED_CIDR
from ovnbridge.compile.workloads.holder import alive, virtual_machine
from ovnbridge.compile.workloads.networks import default_provider, pod_annotation
from ovnbridge.engine.diff import ActualRow
from ovnbridge.model import address
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import LABEL_IP_RESERVED, OVN_PROVIDER, annotation, is_ovn, node_port_name, port_name
from ovnbridge.operations.findings import CORRECT, Check, Facts, Finding
from ovnbridge.operations.formatting import key_text

_MOVE: Final = (
    "recreate all but one of these pods so that they get new addresses; delete a Vip or an unused reservation; "
    "do not delete the IP of a running pod"
)
_OF_THE_SUBNET: Final = ("u2o-interconnection.", "mcast-querier.")
_STICKY_TYPES: Final = ("StatefulSet", "VirtualMachine")
_Holders = dict[tuple[str, str], list[str]]
"""The objects that have an address, by subnet and address."""


def hosts(*texts: str) -> Iterator[str]:
    """Yield the addresses in comma-separated texts in canonical form. Entries that are not addresses are skipped."""
    for text in ",".join(texts).split(","):
        if address.host_family(text.strip()) is not None:
            yield address.canonical(text.strip())


def connected(facts: Facts) -> Iterator[tuple[str, Pod]]:
    """Yield the live pods that use the pod network."""
    for key, pod in facts.all("Pod").items():
        if isinstance(pod, Pod) and not pod.spec.host_network and alive(pod):
            yield key, pod


def primary(facts: Facts) -> Iterator[tuple[str, Pod]]:
    """Yield the pods whose default interface ovnbridge provides."""
    if not facts.options.non_primary_cni_mode:
        for key, pod in connected(facts):
            if default_provider(pod):
                yield key, pod


def lease_name(facts: Facts, pod: Pod) -> str:
    """Return the name of a pod's IP object and port. For a virtual machine it derives from the VM's name."""
    vm = virtual_machine(pod) if facts.options.keep_vm_ip else ""
    return port_name(vm or pod.metadata.name, pod.metadata.namespace, default_provider(pod) or OVN_PROVIDER)


def double_addresses(facts: Facts) -> Iterator[Finding]:
    """Report addresses that are duplicated in a subnet: among IP objects and Vips, pod annotations, or switch ports."""
    yield from _duplicate_findings("double-lease", _lease_holders(facts), _MOVE)
    yield from _duplicate_findings("double-pod-address", _pod_holders(facts), _MOVE)
    action = "the controller derives ports from IP objects; if this persists, see double-lease"
    yield from _duplicate_findings("double-port-address", _port_holders(facts), action)


def _lease_holders(facts: Facts) -> _Holders:
    holders: _Holders = defaultdict(list)
    for name, ip in facts.all("IP").items():
        lease = lease_value(ip)
        if occupies(ip):
            for text in hosts(lease.v4, lease.v6):
                holders[ip.spec.subnet, text].append(f"IP {name}")
    taken_vips = {pod.metadata.annotation(annotation("vip")) for _, pod in connected(facts)}
    for name, vip in facts.all("Vip").items():
        if name not in taken_vips and not vip.metadata.label(LABEL_IP_RESERVED):
            addresses = {*hosts(vip.spec.v4_ip, vip.spec.v6_ip, vip.status.v4_ip, vip.status.v6_ip)}
            for text in sorted(addresses):
                holders[vip.spec.subnet, text].append(f"Vip {name}")
    return holders


def _pod_holders(facts: Facts) -> _Holders:
    holders: _Holders = defaultdict(list)
    for key, pod in connected(facts):
        migrating = any(name.startswith("kubevirt.io/migrationJob") for name in pod.metadata.all_annotations())
        subnet = pod_annotation(pod, "logical_switch")
        if pod_annotation(pod, "allocated") == "true" and not migrating:
            for text in hosts(pod_annotation(pod, "ip_address")):
                holders[subnet, text].append(f"Pod {key}")
    return holders


def _port_holders(facts: Facts) -> _Holders:
    holders: _Holders = defaultdict(list)
    for port, row in facts.ports().items():
        if not row.get("type"):
            for text in hosts(*_port_addresses(row)):
                holders[_external_id(row, "ls"), text].append(f"Logical_Switch_Port {key_text(port)}")
    return holders


def _duplicate_findings(check: Check, holders_by_address: _Holders, action: str) -> Iterator[Finding]:
    for (subnet, text), holders in sorted(holders_by_address.items()):
        if len(holders) > 1:
            message = f"{text} of subnet {subnet or '?'} is held {len(holders)} times"
            yield Finding(check, "error", tuple(sorted(holders)), message, action)


def _external_id(row: Mapping[str, Any], name: str) -> str:
    return external_id(ActualRow("", row, None), name)


def leases_without_owner(facts: Facts) -> Iterator[Finding]:
    """Report IP objects whose pod or node is gone, except reservations and addresses retained for a workload."""
    nodes = facts.all("Node")
    pods = facts.all("Pod")
    for name, ip in facts.all("IP").items():
        kept = reserved(ip) or ip.spec.pod_type in _STICKY_TYPES
        if kept or name == ip.spec.pod_name or name.startswith(_OF_THE_SUBNET):
            continue
        if ip.spec.namespace:
            pod = pods.get(f"{ip.spec.namespace}/{ip.spec.pod_name}")
            gone = pod is None or not alive(pod)
            owner = f"pod {ip.spec.namespace}/{ip.spec.pod_name}"
        else:
            owner = f"node {ip.spec.pod_name or ip.spec.node_name}"
            gone = (ip.spec.pod_name or ip.spec.node_name) not in nodes
        if gone:
            leased = ip.spec.ip_address or ip.spec.mac_address
            message = f"{leased} of subnet {ip.spec.subnet} is held for {owner}, which is gone"
            yield facts.remedied("lease-without-owner", "warning", (f"IP {name}",), message, ("IP", name))


def pods_without_network(facts: Facts) -> Iterator[Finding]:
    """Report scheduled pods that have no IP object, or no port in OVN."""
    leases = facts.all("IP")
    ports = facts.ports()
    for key, pod in primary(facts):
        name = lease_name(facts, pod)
        if not pod.spec.node_name or pod.metadata.deleting:
            continue
        lease = leases.get(name)
        if lease is None or not addressed(lease):
            objects = (f"Pod {key}", f"IP {name}")
            warnings = facts.warnings.get(("Pod", key))
            if warnings:
                message = f"the pod has no address allocated: {'; '.join(warnings)}"
                yield Finding("pod-without-lease", "error", objects, message, CORRECT)
            else:
                yield facts.remedied(
                    "pod-without-lease", "error", objects, "the pod has no address allocated", ("IP", name)
                )
        elif name not in ports and _is_ovn_subnet(facts, lease.spec.subnet):
            message = f"no port on switch {lease.spec.subnet} for {lease.spec.ip_address}"
            where = ("Logical_Switch_Port", name)
            yield facts.remedied(
                "pod-without-port", "error", (f"Pod {key}", f"IP {name}", " ".join(where)), message, where
            )


def addresses_that_differ(facts: Facts) -> Iterator[Finding]:
    """Report pods whose annotation, port or status has other addresses than their IP object."""
    for key, pod in primary(facts):
        name = lease_name(facts, pod)
        lease = facts.all("IP").get(name)
        if lease is None or pod.metadata.deleting:
            continue
        leased = {*hosts(lease.spec.v4_ip_address, lease.spec.v6_ip_address)}
        annotated = {*hosts(pod_annotation(pod, "ip_address"))}
        objects = (f"Pod {key}", f"IP {name}")
        if pod_annotation(pod, "allocated") == "true" and annotated != leased:
            message = f"the annotation has {_addresses_text(annotated)}, the IP object has {_addresses_text(leased)}"
            yield facts.remedied("address-differs", "error", objects, message, ("Pod", key))
        port = {*hosts(*_port_addresses(facts.ports().get(name, {})))}
        if port and port != leased:
            message = f"the port has {_addresses_text(port)}, the IP object has {_addresses_text(leased)}"
            objects = (f"Logical_Switch_Port {name}", f"IP {name}")
            yield facts.remedied("address-differs", "error", objects, message, ("Logical_Switch_Port", name))
        running = {*hosts(*(entry.ip for entry in pod.status.pod_ips or ()))}
        if pod.status.phase == "Running" and not running <= leased:
            message = f"the pod runs with {_addresses_text(running)}, the IP object has {_addresses_text(leased)}"
            yield Finding("address-differs", "error", (f"Pod {key}", f"IP {name}"), message, "recreate the pod")


def prefixes_of_before(facts: Facts) -> Iterator[Finding]:
    """Report pods that still use their subnet's previous CIDR. They cannot reach its first and last address."""
    for key, pod in connected(facts):
        subnet = facts.all("Subnet").get(pod_annotation(pod, "logical_switch"))
        was = pod_annotation(pod, CONNECTED_CIDR)
        if was and subnet is not None and was != subnet.spec.cidr_block:
            message = f"the pod runs with {was}, subnet {subnet.metadata.name} has {subnet.spec.cidr_block} now"
            action = "recreate the pod: until then the first and last address of the old CIDR are not allocated"
            yield Finding("old-prefix", "warning", (f"Pod {key}", f"Subnet {subnet.metadata.name}"), message, action)


def gateways_of_before(facts: Facts) -> Iterator[Finding]:
    """Report pods whose default route leads to a U2O address that their subnet no longer has."""
    for key, pod in primary(facts):
        name = pod_annotation(pod, "logical_switch")
        subnet = facts.all("Subnet").get(name)
        if subnet is None or pod.metadata.deleting:
            continue
        u2o_ip = subnet.status.u2o_interconnection_ip
        if message := u2o_gateway.problem(pod, default_provider(pod) or OVN_PROVIDER, name, u2o_ip):
            yield Finding("old-gateway", "error", (f"Pod {key}", f"Subnet {name}"), message, "recreate the pod")


def _addresses_text(addresses: Iterable[str]) -> str:
    return ",".join(sorted(addresses)) or "nothing"


def _port_addresses(row: Mapping[str, Any]) -> Iterator[str]:
    for element in row.get("addresses") or ():
        yield from str(element).split()[1:]


def _is_ovn_subnet(facts: Facts, name: str) -> bool:
    subnet = facts.all("Subnet").get(name)
    return is_ovn(subnet.spec.provider if subnet is not None else "")


def ports_without_pod(facts: Facts) -> Iterator[Finding]:
    """Report switch ports of deleted pods and nodes. A retained IP object keeps its port."""
    pods = facts.all("Pod")
    nodes = facts.all("Node")
    leases = facts.all("IP")
    for key, row in facts.ports().items():
        name = key_text(key)
        owner = _external_id(row, "pod")
        if row.get("type") or not ours(ActualRow("", row, None)) or name in leases:
            continue
        pod = pods.get(owner)
        prefix = node_port_name("")
        if owner and (pod is None or not alive(pod)):
            message = f"pod {owner} is gone"
        elif not owner and name.startswith(prefix) and name.removeprefix(prefix) not in nodes:
            message = f"node {name.removeprefix(prefix)} is gone"
        else:
            continue
        where = ("Logical_Switch_Port", name)
        yield facts.remedied("port-without-pod", "warning", (" ".join(where),), message, where)
