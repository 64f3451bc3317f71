"""Names the cause of a failed check and its remedy, from the doctor's findings, a trace and the other checks. Pure.

A trace shows what OVN and the nodes' rules are meant to do. If it delivers a packet that did not arrive, the fault is
below them. Which packets do arrive then tells the tunnel's port from the MTU, and that from the offload.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kube import Node
from ovnbridge.model.tunnel import OFFLOAD, record_of
from ovnbridge.operations.findings import Finding
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import name_of
from ovnbridge.operations.paths.path import verdict_line
from ovnbridge.operations.tracing.command import Report, Request
from ovnbridge.operations.verify import checks
from ovnbridge.operations.verify.checks import Check, Peer
from ovnbridge.probe.attempts import LOSSY, Outcome

_TUNNEL_PORTS: Final = {"geneve": 6081, "vxlan": 4789}
_STOP_PODS: Final = ("agent-not-ready", "plugin-not-found", "cni-configuration")
"""The findings that explain most others of their node."""
_SHARE_DNS: Final = "keep the cluster's DNS Service in the controller's flag --shared-services"
_REMEDIES: Final = {
    checks.SERVICES: (
        "pods reach each other, so the node or OVN does not translate the Service",
        "check that kube-proxy runs on that node, and that the chart's ipv4.SVC_CIDR is the API server's",
    ),
    checks.NODE_PORTS: (
        "pods reach each other, so the node does not accept or translate the node port",
        "open the node ports in the nodes' firewalls, and check that kube-proxy runs",
    ),
    checks.EGRESS: (
        "the packet leaves the cluster, and no answer returns",
        "try the address from the node itself, and check the node's firewall and the Subnet's natOutgoing",
    ),
    checks.PUBLIC: (
        "the public address is ready, and the node's packets do not reach it",
        "route the class's externalSubnet in your network, and check the gateway nodes' NICs in it",
    ),
    checks.DNS: (
        "the query reaches the cluster's DNS, which gives no right answer",
        "read its log: `kubectl logs -n kube-system -l k8s-app=kube-dns`",
    ),
}


class Cause(NamedTuple):
    """Why a check has failed, and what to do."""

    text: str
    remedy: str


class Evidence(NamedTuple):
    """What the cluster says. `trace` returns None if it cannot trace a packet, and `gap` says what is missing."""

    findings: Sequence[Finding] = ()
    trace: Callable[[Request], Report | None] = lambda _: None
    tunnel: str = "geneve"
    enforces_policies: bool = True
    gap: str = ""


def of_start(peer: Peer, network_problem: str, evidence: Evidence) -> Cause:
    """Explain a pod that does not run."""
    if network_problem:
        return Cause(f"its TenantNetwork is not ready: {network_problem}", "correct the NetworkClass, or name another")
    if found := _of_findings(evidence, f"Node {peer.node_name}", f"Pod {peer.key}"):
        return found
    state = parts.state_of(peer.pod)
    containers = (peer.pod.get("status") or {}).get("containerStatuses", ())
    has_exited = any(one.get("restartCount") or "terminated" in one.get("state", {}) for one in containers)
    if has_exited or "CrashLoopBackOff" in state or "Image" in state:
        return Cause(f"its image does not run on {peer.node_name}", "give an image of this release with --image")
    return _unknown(f"the kubelet of {peer.node_name} has not started it", "read its log, or raise --timeout", evidence)


def of_check(check: Check, outcome: Outcome, evidence: Evidence) -> Cause:
    """Explain a connection whose outcome is wrong."""
    nodes = list(dict.fromkeys(peer.node_name for peer in (check.client, check.server) if peer is not None))
    if outcome.state == LOSSY:
        return _of_loss(check, outcome, " and ".join(sorted(nodes)))
    request = _request(check, outcome)
    traced = evidence.trace(request) if request is not None else None
    if check.is_closed:
        return _of_open(check, traced, evidence)
    if found := _of_findings(evidence, *(f"Node {name}" for name in nodes)):
        return found
    if traced is not None and not traced.arrives:
        return _of_drop(check, traced)
    if check.group in (checks.PODS, checks.TENANTS) and len(nodes) > 1:
        port = _TUNNEL_PORTS.get(evidence.tunnel, 6081)
        text = f"the tunnel's packets do not pass between {' and '.join(sorted(nodes))}"
        return _unknown(
            text, f"allow UDP port {port} between the nodes, in their firewalls and in the network", evidence
        )
    usual = ("no rule of ovnbridge stops the packet", f"check the firewall of {check.client.node_name}")
    return _unknown(*_REMEDIES.get(checks.DNS if check.group == checks.TENANT_DNS else check.group, usual), evidence)


def _unknown(text: str, remedy: str, evidence: Evidence) -> Cause:
    """Without the doctor and a trace, a cause that follows from their silence is only a guess."""
    return Cause(f"perhaps {text} ({evidence.gap})" if evidence.gap else text, remedy)


def _of_findings(evidence: Evidence, *subjects: str) -> Cause | None:
    errors = [one for one in evidence.findings if one.severity == "error" and not set(one.objects).isdisjoint(subjects)]
    errors.sort(key=lambda finding: finding.check not in _STOP_PODS)
    errors += (one for one in evidence.findings if one.check.startswith(("database-", "northd-")))
    if not errors:
        return None
    return Cause(f"{errors[0].check}: {errors[0].objects[0]}: {errors[0].message}", errors[0].action)


def _request(check: Check, outcome: Outcome) -> Request | None:
    source = f"node//{check.client.node_name}" if check.client.is_host else check.client.key
    if check.attempt.kind == "dns":
        return Request(source, outcome.server, protocol="udp", port=53) if outcome.server else None
    protocol = "udp" if check.attempt.kind in ("udp", "large") else "tcp"
    return Request(source, check.attempt.host, protocol=protocol, port=check.attempt.port)


def _of_loss(check: Check, outcome: Outcome, nodes: str) -> Cause:
    if check.group == checks.LARGE:
        remedy = f"raise the MTU of that network, or set the chart's networking.pods.mtu to {outcome.answer}"
        return Cause(f"the MTU of the network between {nodes} is too small for the tunnel", remedy)
    ends = (peer.node for peer in (check.client, check.server) if peer is not None)
    if offloading := sorted(name_of(node) for node in ends if OFFLOAD in record_of(convert(node, Node)).on):
        text = f"single packets pass between {nodes}, but not those that the tunnel of {offloading[0]} offloads"
        return Cause(text, "set the chart's ovnbridge.tunnelOffload to off, or update the NIC's driver")
    text = f"single packets pass between {nodes}, but a NIC or the network loses offloaded packets or bursts"
    return Cause(text, "turn the NIC's offload off with `ethtool -K NIC tx off`, or set ovnbridge.tunnelOffload to off")


def _of_drop(check: Check, traced: Report) -> Cause:
    verdict = verdict_line(traced.paths[0])
    if check.group == checks.TENANT_DNS:
        return Cause(f"tenants do not reach the cluster's DNS at {traced.target}: {verdict}", _SHARE_DNS)
    if check.group == checks.DNS:
        return Cause(f"pods do not reach the cluster's DNS at {traced.target}: {verdict}", "start the cluster's DNS")
    return Cause(verdict, "change the object that the trace names, which also applies to new namespaces")


def _of_open(check: Check, traced: Report | None, evidence: Evidence) -> Cause:
    if check.group == checks.POLICY and not evidence.enforces_policies:
        return Cause("the controller ignores NetworkPolicies", "set the chart's func.ENABLE_NP, or check Cilium")
    what = "the policy has no effect" if check.group == checks.POLICY else "the tenants' boundary is open"
    if traced is None or not traced.arrives:
        text = f"{what}, although the cluster's objects close it"
        remedy = f"run `ovnbridge plan`, and `ovnbridge plan --node {check.client.node_name}`, which show missing rules"
        return _of_findings(evidence, f"Node {check.client.node_name}") or _unknown(text, remedy, evidence)
    notes = "; ".join(dict.fromkeys(note for place in traced.paths[0].places for note in place.notes))
    if check.group == checks.POLICY:
        return Cause(f"{what}, because another rule comes first: {notes}", "narrow that rule")
    remedy = "narrow the NetworkClass's platform, the controller's --shared-services, or the rule that the trace names"
    return Cause(f"{what}, because the cluster's objects allow this: {notes or verdict_line(traced.paths[0])}", remedy)
