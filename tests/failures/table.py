"""The table of failures. `python -m tests.failures.table` prints it as docs/operations/failures.md has it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from tests.failures import causes
from tests.failures.causes import dead, filtered, hung


@dataclass(frozen=True)
class Failure:
    """One row. Other alerts and findings may accompany the listed ones."""

    name: str
    text: str
    cause: Callable
    alerts: tuple[str, ...]
    """Each is an alert's name, optionally followed by the job that it must name."""
    findings: tuple[str, ...] = ()
    """Findings of `doctor`, which `status` shows too."""
    unready: tuple[str, ...] = ()
    """The labels `app` of the pods that `status` reports as not ready."""
    error: str = ""
    """Both commands end with status 1 and this message."""
    traffic: bool = True
    """Whether running pods on the two nodes reach each other."""
    new_pods: bool | None = False
    """Whether a new pod on node2 starts. None if the row creates no pod while the cause is present."""

    @property
    def alert_names(self):
        return list(dict.fromkeys(alert.split()[0] for alert in self.alerts))


_DOWN = "OvnbridgeProcessDown"
_OTHERS = ("webhook", "monitor", "pinger-node2", "speaker-node2")
_OTHERS_DOWN = tuple(f"{_DOWN} kube-ovn-{role}" for role in ("webhook", "monitor", "pinger", "speaker"))
_NO_API = {
    "alerts": ("OvnbridgeApiServerUnreachable", "OvnbridgeNoLeader"),
    "error": "the Kubernetes API does not answer",
    "new_pods": None,
}
_NO_NB = {"alerts": ("OvnbridgeDatabaseLost", "OvnMemberDown", "OvnNoLeader"), "error": "OVN NB cannot be read"}

FAILURES = (
    Failure(
        "controller-dead",
        "The only controller is dead",
        dead("controller"),
        ("OvnbridgeControllerGone", _DOWN),
        ("pod-without-lease",),
        ("kube-ovn-controller",),
    ),
    Failure(
        "agent-hung", "An agent hangs", hung("cni-node2"), ("OvnbridgeAgentDown", _DOWN), unready=("kube-ovn-cni",)
    ),
    Failure(
        "others-dead",
        "The webhook, the monitor, a pinger and a speaker are dead",
        causes.together(*map(dead, _OTHERS)),
        _OTHERS_DOWN,
        ("not-observed",),
        ("kube-ovn-webhook", "ovn-central", "kube-ovn-pinger", "kube-ovn-speaker"),
        new_pods=True,
    ),
    Failure("nb-hung", "NB hangs, and is silent", hung("nb", "ovsdb-server"), **_NO_NB),
    Failure(
        "sb-dead",
        "SB is dead, and refuses connections",
        dead("sb"),
        ("OvnbridgeDatabaseLost", "OvnMemberDown", "OvnNoLeader"),
        ("database-unreachable",),
        ("ovn-central",),
    ),
    Failure(
        "northd-hung", "ovn-northd hangs", hung("northd", "ovn-northd"), ("OvnNorthdInactive",), ("northd-behind",)
    ),
    Failure(
        "ovn-controller-dead",
        "A node's ovn-controller is dead",
        dead("ovn-controller-node2"),
        ("OvnbridgeNodeDisconnected", "OvnbridgeSwitchDown"),
        ("ovn-controller-disconnected",),
        ("ovn-controller",),
    ),
    Failure(
        "vswitchd-dead",
        "A node's ovs-vswitchd is dead",
        dead("switch-node2"),
        ("OvnbridgeSwitchDown", "OvnbridgeNodeUnreachable"),
        ("ovs-down",),
        ("ovs",),
        traffic=False,
    ),
    Failure(
        "node-without-sb",
        "A firewall drops the packets between a node and SB",
        causes.together(
            filtered("central", "iifname node2 tcp dport 16642", "drop"),
            filtered("node2", "tcp sport 16642", "drop"),
        ),
        ("OvnbridgeNodeDisconnected",),
        ("ovn-controller-disconnected",),
    ),
    Failure("api-hung", "The API server is silent", causes.silent_api_server, **_NO_API),
    Failure("etcd-restored", "etcd is restored from a backup", causes.restored_etcd, **_NO_API),
    Failure(
        "disk-full",
        "The databases' disk is full",
        causes.full_disk,
        ("OvnDiskFull", "OvnNoLeader"),
        error="OVN NB cannot be read",
    ),
    Failure(
        "certificate-expired",
        "The databases' certificate has expired",
        causes.expired_certificate,
        ("OvnCertificateExpiring", "OvnbridgeDatabaseLost"),
        error="OVN NB cannot be read",
    ),
    Failure(
        "clock-ahead",
        "Clocks jump a day ahead",
        causes.shifted_clock(causes.DAY),
        ("OvnbridgeClockSkew",),
        new_pods=True,
    ),
    Failure(
        "clock-behind",
        "Clocks jump a day back, to before the certificates were issued",
        causes.shifted_clock(-causes.DAY),
        ("OvnbridgeClockSkew",),
        error="OVN NB cannot be read",
        new_pods=None,
    ),
    Failure(
        "subnet-exhausted",
        "A subnet has no free address",
        causes.exhausted_subnet,
        ("OvnbridgeSubnetNearlyFull",),
        ("subnet-nearly-full", "pod-without-lease"),
    ),
    Failure(
        "bgp-lost",
        "The router resets a BGP session",
        filtered("fabric", "ip saddr != 172.30.0.101 tcp dport 179", "reject"),
        ("OvnbridgeBgpSessionDown",),
        ("bgp-session-down",),
        new_pods=True,
    ),
    Failure(
        "gateway-without-uplink",
        "A NAT gateway loses its uplink",
        causes.gateway_without_uplink,
        ("OvnbridgeGatewayNotReady",),
        ("gateway-not-ready",),
        new_pods=True,
    ),
    Failure(
        "node-renamed",
        "A node is renamed",
        causes.renamed_node,
        ("OvnbridgeDuplicateChassis", "OvnbridgeAgentDown"),
        ("duplicate-chassis",),
    ),
    Failure(
        "node-cloned",
        "A node is a clone, with another's chassis ID",
        causes.cloned_node,
        ("OvnbridgeDuplicateChassis",),
        ("duplicate-chassis",),
        traffic=False,
    ),
    Failure(
        "node-readdressed",
        "A node gets another address",
        causes.readdressed_node,
        ("OvnbridgeAgentDown", "OvnbridgeNodeUnreachable"),
        ("probe-failed",),
        traffic=False,
        new_pods=True,
    ),
)


def markdown():
    """Return the table as Markdown."""
    lines = ["| failure | alerts | `status` and `doctor` | running pods | new pods |", "|---|---|---|---|---|"]
    for failure in FAILURES:
        alerts = ", ".join(f"[{alert}](alerts.md#{alert.lower()})" for alert in failure.alert_names)
        traffic = "work" if failure.traffic else "cut off"
        new_pods = {True: "start", False: "wait", None: "not tested"}[failure.new_pods]
        lines.append(f"| {failure.text} | {alerts} | {_diagnosis(failure)} | {traffic} | {new_pods} |")
    return "\n".join(lines) + "\n"


def _diagnosis(failure):
    if failure.error:
        return f'exit with "{failure.error}"'
    parts = [f"`{finding}`" for finding in failure.findings]
    if failure.unready:
        parts.append(f"not ready: {', '.join(f'`{app}`' for app in failure.unready)}")
    return "; ".join(parts) or "nothing"


if __name__ == "__main__":
    print(markdown(), end="")
