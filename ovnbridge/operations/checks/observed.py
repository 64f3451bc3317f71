"""The doctor's checks of observed state: daemons, probes, progress of chassis, pods that do not start. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.model.cni_errors import unfound_plugin
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import abridged, node_port_name, router_port_name
from ovnbridge.operations.checks.pods import connected, lease_name
from ovnbridge.operations.findings import Check, Facts, Finding, Observer, Severity

_WAITS: Final = "pods that run there keep their flows, but new pods and changes of Services and policies wait"
_SUBJECTS: Final[Mapping[str, tuple[Check, Severity, str]]] = {
    "ovn-controller": ("ovn-controller-disconnected", "error", f"read its log, `kubectl ko log ovs`; {_WAITS}"),
    "ovs": ("ovs-down", "error", "read its log, `kubectl ko log ovs`"),
    "agent": ("agent-not-ready", "error", "read the log of the node's pod kube-ovn-cni"),
    "kernel": ("rules-rejected", "error", "load that module, or boot a kernel that has it; the agent tries again"),
    "runtime": ("plugin-not-found", "error", "run `helm upgrade` with that value"),
    "limits": ("limits-not-in-force", "error", "read the log of the node's pod kube-ovn-cni"),
    "gro": ("gro-off", "warning", "run `ethtool -K NIC gro on` there, and keep that in the host's configuration"),
    "buffers": ("small-buffers", "warning", "use Linux 5.6 or newer, or set net.core.rmem_default to 8388608"),
    "conntrack": ("conntrack-nearly-full", "warning", "raise net.netfilter.nf_conntrack_max, or lower tenants' limits"),
    "uplink": ("uplink-down", "error", "check its cable and its switch port, or exclude the node from the network"),
    "bgp": ("bgp-session-down", "error", "check the router, and read the log of the node's pod kube-ovn-speaker"),
    "failure": ("internal-error", "error", "find the object: `kubectl get events -A | grep InternalError`"),
    "cluster": ("probe-failed", "warning", "`kubectl ko diagnose node {node}` probes again"),
    "other": ("probe-failed", "note", "the cause may be outside the pod network"),
}
"""The finding for each subject of `observe.http.Observation`."""


def starting(facts: Facts) -> Iterator[tuple[str, Pod]]:
    """Yield the scheduled pods that have no address yet."""
    for key, pod in connected(facts):
        if pod.spec.node_name and pod.status.phase == "Pending" and not pod.status.pod_ip and not pod.metadata.deleting:
            yield key, pod


def pods_that_cannot_start(facts: Facts) -> Iterator[Finding]:
    """Report pods for which the agent or the kubelet failed to set up the network."""
    for key, pod in starting(facts):
        if warning := facts.pod_warnings.get(key):
            message = f"it has no network on node {pod.spec.node_name}: {warning}"
            describe = f"see `kubectl describe pod -n {pod.metadata.namespace} {pod.metadata.name}`"
            action = unfound_plugin(warning) or describe
            yield Finding("pod-not-started", "error", (f"Pod {key}",), message, action)


def observations(facts: Facts) -> Iterator[Finding]:
    """Report the problems that agents and pingers observe, and those that do not answer."""
    for observer in facts.observers:
        node = (f"Node {observer.node}",)
        if observer.refused and observer.role == "agent":
            message = f"nothing listens on {observer.address}: the agent does not run, and no pod can start there"
            action = "read the log of the node's pod kube-ovn-cni; if the agent has another port, give --agent-port"
            yield Finding("agent-not-ready", "error", node, message, action)
        for subject in sorted({observation.subject for observation in observer.observations} & _SUBJECTS.keys()):
            check, severity, action = _SUBJECTS[subject]
            texts = [observation.text for observation in observer.observations if observation.subject == subject]
            yield Finding(check, severity, node, abridged(texts), action.format(node=observer.node))
    for role in ("agent", "pinger", "speaker"):
        silent = [observer for observer in facts.observers if observer.role == role and _is_silent(observer)]
        if silent:
            message = f"their {role}s cannot be queried ({silent[0].address}: {silent[0].unknown or 'refused'})"
            action = "run the command where this port is reachable; until then a dead daemon there goes unnoticed"
            yield Finding(
                "not-observed", "note", tuple(f"Node {observer.node}" for observer in silent), message, action
            )


def _is_silent(observer: Observer) -> bool:
    """Return whether an observer cannot be queried. An agent that refuses the connection has a finding of its own."""
    return bool(observer.unknown) or (observer.refused and observer.role != "agent")


def node_ports_down(facts: Facts) -> Iterator[Finding]:
    """Report nodes whose `ovn0` port is not up."""
    if facts.southbound is None:
        return
    for name in sorted(facts.all("Node")):
        binding = facts.southbound.bindings.get(node_port_name(name))
        if binding is not None and not binding.up and name in facts.southbound.chassis.values():
            objects = (f"Node {name}", f"Port_Binding {node_port_name(name)}")
            message = "the port of ovn0 is not up: the node does not reach pods"
            yield Finding("port-down", "error", objects, message, f"run `ovnbridge doctor --node` on {name}")


def ports_without_gateway(facts: Facts) -> Iterator[Finding]:
    """Report the external ports that no gateway node has taken."""
    if facts.southbound is None:
        return
    for name, vpc in sorted(facts.all("Vpc").items()):
        for subnet in vpc.status.extra_external_subnets or (facts.options.external_gateway_switch,):
            binding = facts.southbound.bindings.get(f"cr-{router_port_name(name, subnet)}")
            if binding is not None and not binding.chassis:
                message = f"no gateway node has its port on {subnet}, so its SNAT and its EIPs do not work"
                action = "read the log of ovn-controller on the gateway nodes, `kubectl ko log ovs`"
                yield Finding("unbound-port", "error", (f"Vpc {name}",), message, action)


def progress(facts: Facts) -> Iterator[Finding]:
    """Report ovn-northd if it lags behind NB, and each chassis that lags behind SB."""
    southbound = facts.southbound
    if southbound is None:
        return
    global_rows = facts.rows.get("NB_Global", {}).values()
    wanted = max((row.get("nb_cfg") or 0 for row in global_rows), default=0)
    used = {lease_name(facts, pod) for _, pod in connected(facts)}
    used.update(map(node_port_name, facts.all("Node")))
    ports = [name for name in used if name in facts.ports() and name not in southbound.bindings]
    action = "if it persists, read its log, `kubectl ko log ovn`: no change reaches the nodes"
    if ports:
        objects = tuple(f"Logical_Switch_Port {name}" for name in sorted(ports)[:5])
        yield Finding("northd-behind", "error", objects, f"{len(ports)} ports of NB have no binding in SB", action)
    elif southbound.sequence is not None and southbound.sequence < wanted:
        message = f"NB has nb_cfg {wanted}, ovn-northd has propagated {southbound.sequence} to SB"
        yield Finding("northd-behind", "error", ("SB_Global",), message, action)
    for chassis, done in sorted(southbound.progress.items()):
        if chassis in southbound.chassis and done < (southbound.sequence or 0):
            objects = (f"Node {southbound.chassis[chassis]}", f"Chassis {chassis}")
            message = f"SB has nb_cfg {southbound.sequence}, this ovn-controller has processed {done}"
            yield Finding("chassis-behind", "error", objects, message, f"if it persists, read its log; {_WAITS}")
