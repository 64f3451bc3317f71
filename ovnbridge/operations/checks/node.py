"""The doctor's checks of one node: Open vSwitch, ovn-controller, the agent and the kernel, against the node's pods.

The checks are pure. `node_facts.py` collects their input.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Final

import msgspec

from ovnbridge.compile.workloads.holder import alive
from ovnbridge.compile.workloads.networks import pod_annotation
from ovnbridge.model import address
from ovnbridge.model.address import overlaps
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.names import annotation, is_ovn
from ovnbridge.node import plan
from ovnbridge.node.cni.chain import CILIUM, USERSPACE, InForce
from ovnbridge.node.linux.snapshot import HostState
from ovnbridge.node.names import INTEGRATION_BRIDGE, NODE_INTERFACE, owners
from ovnbridge.node.plan import HostLink
from ovnbridge.operations.checks.pods import lease_name, primary
from ovnbridge.operations.findings import Facts, Finding

_COLLECTED: Final = "the agent removes it within a minute"
_REPAIRED: Final = "the agent repairs this immediately; if it persists, see the agent's log"
_RECREATE: Final = "recreate the pod"
_HOST_END: Final = re.compile(r"[0-9a-f]{4,12}(_.+)?_h")
"""Matches the host-side name of a pod's veth pair, which is derived from the container ID."""
_Found = Iterator[Finding]


class Port(msgspec.Struct, frozen=True):
    """A pod's OVS interface, with its iface-id, pod and sandbox. `type` is the OVS interface type, "" for a veth."""

    name: str
    iface_id: str
    pod: str = ""
    netns: str = ""
    netns_exists: bool = True
    error: str = ""
    type: str = ""


class NodeFacts(msgspec.Struct, frozen=True, kw_only=True):
    """A snapshot of one node.

    - `switch_problem`: why Open vSwitch cannot be read, or "".
    - `ids`: the external_ids of Open vSwitch.
    - `controller`: ovn-controller's answer to `connection-status`, or "" if there is none.
    - `agent`: why the agent is not ready, or "".
    """

    name: str
    switch_problem: str = ""
    ids: Mapping[str, str] = {}
    bridges: frozenset[str] = frozenset()
    ports: tuple[Port, ...] = ()
    attached: frozenset[str] = frozenset()
    """Names of all OVS interfaces."""
    mtu_request: int = 0
    """The `mtu_request` that the agent set on `ovn0`."""
    links: Mapping[str, HostLink] = {}
    """`ovn0`, the links that have an address, and the links of pods' ports."""
    host: HostState | None = None
    kernel: tuple[str, ...] = ()
    """The agent's pending changes to Open vSwitch, routes, ip rules and nftables."""
    controller: str = "connected"
    agent: str = ""
    cni: InForce = InForce()
    userspace: bool = False
    """Whether br-int uses the userspace datapath."""
    offload: str = ""
    """With `hw-offload`, a summary of the datapath flows."""


def _pods_of_node(facts: Facts, node: NodeFacts) -> Iterator[tuple[str, Pod]]:
    for key, pod in facts.all("Pod").items():
        here = isinstance(pod, Pod) and pod.spec.node_name == node.name and not pod.spec.host_network
        if here and alive(pod):
            yield key, pod


def switch(_: Facts, node: NodeFacts) -> _Found:
    """Check that Open vSwitch answers and has br-int, and that ovn-controller is connected to SB."""
    where = (f"Node {node.name}",)
    if node.switch_problem:
        message = f"Open vSwitch cannot be read: {node.switch_problem}"
        yield Finding("ovs-down", "error", where, message, "start ovs-ovn")
        return
    if INTEGRATION_BRIDGE not in node.bridges:
        message = f"there is no bridge {INTEGRATION_BRIDGE}"
        yield Finding("no-integration-bridge", "error", where, message, "ovn-controller creates it")
    if node.controller != "connected":
        message = f"ovn-controller is {node.controller or 'not running'}"
        remote = node.ids.get("ovn-remote", "") or "nothing"
        action = f"see its log (ovn-remote is {remote}); ports of new pods stay down"
        yield Finding("ovn-controller-disconnected", "error", where, message, action)


def agent(_: Facts, node: NodeFacts) -> _Found:
    """Check that the agent is ready. Without it, no new pod on this node gets a network."""
    if node.agent:
        action = "see the log of kube-ovn-cni; --agent-port sets another port, and 0 skips this check"
        yield Finding("agent-not-ready", "error", (f"Node {node.name}",), node.agent, action)


def cni_configuration(facts: Facts, node: NodeFacts) -> _Found:
    """Report the CNI configuration in force, unless it is the default one, and what keeps its plug-ins from working."""
    cni = node.cni
    where = (f"Node {node.name}",)
    is_default = cni.plugins in (("kube-ovn",), ("kube-ovn", "portmap")) and not cni.missing
    if not cni.file or is_default:
        return
    runs = f"the container runtime uses {cni.file}, which runs {', '.join(cni.plugins) or 'no plug-in'}"
    if cni.missing:
        message = f"{runs}; no pod starts without {', '.join(cni.missing)}"
        yield Finding("cni-configuration", "error", where, message, "install the plug-in, or remove it from the file")
    else:
        yield Finding("cni-configuration", "note", where, runs, "the runtime uses the first file by name")
    if CILIUM not in cni.plugins:
        return
    if node.userspace:
        yield Finding("cilium-bypassed", "error", where, USERSPACE, "use the kernel datapath")
    subnets = [
        subnet for subnet in facts.all("Subnet").values() if isinstance(subnet, Subnet) and is_ovn(subnet.spec.provider)
    ]
    for first, second in itertools.combinations(subnets, 2):
        with suppress(ValueError):  # The Subnet's own status reports a malformed CIDR.
            if first.spec.vpc != second.spec.vpc and overlaps(first.spec.cidr_block, second.spec.cidr_block):
                both = (f"Subnet {first.metadata.name}", f"Subnet {second.metadata.name}")
                message = "Cilium identifies pods by address, and these subnets overlap"
                yield Finding("cilium-overlap", "warning", both, message, "give each subnet its own CIDR")


def chassis(facts: Facts, node: NodeFacts) -> _Found:
    """Check that this host's system-id is the chassis in the node's annotation."""
    known = facts.all("Node").get(node.name)
    system_id = node.ids.get("system-id", "")
    annotated = known.metadata.annotation(annotation("chassis")) if isinstance(known, Node) else ""
    if system_id and annotated and system_id != annotated:
        message = f"this host is chassis {system_id}, the node's annotation has {annotated}"
        action = "this is another host, or the agent has not annotated the Node yet"
        yield Finding("chassis-differs", "error", (f"Node {node.name}",), message, action)


def ports_without_pod(facts: Facts, node: NodeFacts) -> _Found:
    """Report OVS ports that are broken, or whose pod or sandbox is no longer on this node."""
    known = owners(pod for _, pod in _pods_of_node(facts, node))
    for port in node.ports:
        where = (f"Interface {port.name}",)
        if port.pod not in known:
            message = f"{port.iface_id} belongs to pod {port.pod}, which is not on this node"
            yield Finding("ovs-port-without-pod", "warning", where, message, _COLLECTED)
        elif not port.netns_exists:
            message = f"the network namespace {port.netns} of pod {port.pod} is gone"
            yield Finding("stale-netns", "warning", where, message, _COLLECTED)
        elif port.error:
            message = f"Open vSwitch reports: {port.error}"
            yield Finding("ovs-port-error", "error", (*where, f"Pod {port.pod}"), message, _RECREATE)
        elif not port.type and port.name not in node.links:
            message = "the interface no longer exists, but its OVS port does"
            yield Finding("port-without-link", "error", (*where, f"Pod {port.pod}"), message, _RECREATE)
        elif not port.type and not node.links[port.name].up:
            action = f"ip link set {port.name} up"
            yield Finding("link-down", "error", (*where, f"Pod {port.pod}"), "the interface is down", action)


def pods_without_port(facts: Facts, node: NodeFacts) -> _Found:
    """Report running pods of this node that have no OVS port."""
    known = {port.iface_id for port in node.ports}
    for key, pod in primary(facts):
        name = lease_name(facts, pod)
        routed = pod_annotation(pod, "routed") == "true"
        here = pod.spec.node_name == node.name and pod.status.phase == "Running"
        if here and routed and name not in known and not node.switch_problem:
            message = f"no OVS interface has the iface-id {name}"
            yield Finding("pod-without-ovs-port", "error", (f"Pod {key}",), message, _RECREATE)


def stale_links(_: Facts, node: NodeFacts) -> _Found:
    """Report host-side veth interfaces of pods that no OVS port uses."""
    if node.switch_problem:
        return
    for name in sorted(node.links):
        if _HOST_END.fullmatch(name) and name not in node.attached:
            message = "the host end of a pod's interface is not in Open vSwitch"
            action = f"when every pod of this node has its port, remove it: ip link del {name}"
            yield Finding("stale-veth", "warning", (f"Link {name}",), message, action)


def mtu(facts: Facts, node: NodeFacts) -> _Found:
    """Check that each pod's interface has the MTU of its subnet, or else of ovn0, and that ovn0's fits the tunnel."""
    by_name = {lease_name(facts, pod): (key, pod) for key, pod in _pods_of_node(facts, node)}
    node_link = node.links.get(NODE_INTERFACE)
    for port in node.ports:
        link = node.links.get(port.name)
        if link is None or port.iface_id not in by_name or not link.mtu:
            continue
        key, pod = by_name[port.iface_id]
        name = pod_annotation(pod, "logical_switch")
        subnet = facts.all("Subnet").get(name)
        if not isinstance(subnet, Subnet) or (subnet.spec.vlan and not subnet.spec.mtu):
            continue
        if subnet.spec.mtu:
            wanted = subnet.spec.mtu
            source = f"subnet {name}"
        else:
            wanted = node_link.mtu if node_link else 0
            source = "ovn0"
        if wanted and link.mtu != wanted:
            message = f"the interface has MTU {link.mtu}, {source} has {wanted}"
            where = (f"Pod {key}", f"Link {link.name}")
            yield Finding("mtu-mismatch", "warning", where, message, _RECREATE)
    yield from _tunnel_mtu(node, node_link)


def _tunnel_mtu(node: NodeFacts, node_link: HostLink | None) -> _Found:
    """Check that ovn0's MTU fits the tunnel. The agent sets it at start-up and when the underlying link changes."""
    encap_ip = node.ids.get("ovn-encap-ip", "")
    kind = node.ids.get("ovn-encap-type", "").partition(",")[0]
    addresses = node.host.addresses if node.host is not None else ()
    name = next((entry.link for entry in addresses if entry.address.partition("/")[0] == encap_ip), "")
    under = node.links.get(name)
    if node_link is None or under is None or not under.mtu or kind not in plan.OVERHEAD:
        return
    room = plan.tunnel_mtu(under.mtu, kind, encap_ip)
    if node_link.mtu > room:
        message = f"{NODE_INTERFACE} has MTU {node_link.mtu}, of which {room} fit through {name} (MTU {under.mtu})"
        yield Finding("mtu-mismatch", "error", (f"Link {NODE_INTERFACE}", f"Link {name}"), message, _REPAIRED)


def node_interface(facts: Facts, node: NodeFacts) -> _Found:
    """Check that `ovn0`, through which the node reaches pods, exists, is up and matches the node's annotations."""
    known = facts.all("Node").get(node.name)
    if not isinstance(known, Node) or node.host is None or facts.options.non_primary_cni_mode:
        return
    wanted = plan.node_port(known)
    if wanted is None:
        return  # `nodes_without_join` reports a node without an address
    link = node.links.get(NODE_INTERFACE)
    if link is None:
        yield _broken_interface("it does not exist")
        return
    addresses = {entry.address for entry in node.host.addresses if entry.link == NODE_INTERFACE}
    if not link.up:
        yield _broken_interface("it is down")
    if link.mac != wanted.mac:
        yield _broken_interface(f"its MAC is {link.mac}, the node's annotation has {wanted.mac}")
    if missing := set(wanted.addresses) - addresses:
        yield _broken_interface(f"it lacks {', '.join(sorted(missing))}")
    if node.mtu_request and link.mtu != node.mtu_request:
        yield _broken_interface(f"its MTU is {link.mtu}, the agent requested {node.mtu_request}")


def _addresses_in_subnets(facts: Facts, node: NodeFacts) -> _Found:
    """Report another program's interface with an address that a pod may get, as Cilium's can have."""
    entries = [entry for entry in node.host.addresses if entry.link != NODE_INTERFACE] if node.host else []
    for name, subnet in facts.all("Subnet").items():
        spec = subnet.spec
        if spec.vpc not in ("", facts.options.cluster_router) or spec.vlan or not is_ovn(spec.provider):
            continue
        for entry in entries:
            host = entry.address.partition("/")[0]
            if address.valid_and_contains(spec.cidr_block, host) and not address.is_among(host, spec.exclude_ips):
                message = f"it has {host} of subnet {name}, so this node does not reach a pod with that address"
                action = "give its program another CIDR, or add the address to excludeIps of the subnet"
                yield Finding("address-in-subnet", "warning", (f"Link {entry.link}",), message, action)


def kernel(_: Facts, node: NodeFacts) -> _Found:
    """Report Open vSwitch rows, routes, ip rules and nftables rules that differ from the agent's desired state."""
    for message in node.kernel:
        yield Finding("kernel-differs", "error", (f"Node {node.name}",), message, _REPAIRED)


def _offloaded_flows(_: Facts, node: NodeFacts) -> _Found:
    if node.offload:
        action = "`ovs-appctl dpctl/dump-flows -m` shows each flow"
        yield Finding("hardware-offload", "note", (f"Node {node.name}",), node.offload, action)


def _broken_interface(message: str) -> Finding:
    return Finding("node-interface", "error", (f"Link {NODE_INTERFACE}",), message, _REPAIRED)


CHECKS: Final[tuple[Callable[[Facts, NodeFacts], _Found], ...]] = (
    switch,
    agent,
    cni_configuration,
    chassis,
    node_interface,
    _addresses_in_subnets,
    kernel,
    ports_without_pod,
    pods_without_port,
    stale_links,
    mtu,
    _offloaded_flows,
)


def examine(facts: Facts, node: NodeFacts) -> list[Finding]:
    """All findings of one node."""
    return [finding for check in CHECKS for finding in check(facts, node)]
