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


def dead_and_hung(name, text, container, *, program="", hung_is_ready=False, **expected):
    """Return the two rows of a process. A container without a readiness probe stays ready while it hangs."""
    when_hung = expected | {"unready": ()} if hung_is_ready else expected
    return (
        Failure(f"{name}-dead", f"{text} is dead", dead(container), **expected),
        Failure(f"{name}-hung", f"{text} hangs", hung(container, program), **when_hung),
    )


_DOWN = "OvnbridgeProcessDown"
_OTHERS = ("webhook", "monitor", "pinger-node2", "speaker-node2")
_OTHERS_DOWN = tuple(f"{_DOWN} kube-ovn-{role}" for role in ("webhook", "monitor", "pinger", "speaker"))
_NO_API = {
    "alerts": ("OvnbridgeApiServerUnreachable", "OvnbridgeNoLeader"),
    "error": "the Kubernetes API does not answer",
    "new_pods": None,
}
_NO_SWITCH_DB = {"alerts": ("OvnbridgeSwitchDown",), "findings": ("ovs-down",), "unready": ("ovs",)}
_NO_NB = {"alerts": ("OvnbridgeDatabaseLost", "OvnMemberDown", "OvnNoLeader"), "error": "OVN NB cannot be read"}

FAILURES = (
    *dead_and_hung(
        "controller",
        "The only controller",
        "controller",
        alerts=("OvnbridgeControllerGone", _DOWN),
        findings=("pod-without-lease",),
        unready=("kube-ovn-controller",),
    ),
    *dead_and_hung("agent", "An agent", "cni-node2", alerts=("OvnbridgeAgentDown", _DOWN), unready=("kube-ovn-cni",)),
    Failure(
        "others-dead",
        "The webhook, the monitor, a pinger and a speaker are dead",
        causes.together(*map(dead, _OTHERS)),
        _OTHERS_DOWN,
        ("not-observed",),
        ("kube-ovn-webhook", "ovn-central", "kube-ovn-pinger", "kube-ovn-speaker"),
        new_pods=True,
    ),
    Failure(
        "others-hung",
        "The webhook, the monitor, a pinger and a speaker hang",
        causes.together(*map(hung, _OTHERS)),
        _OTHERS_DOWN,
        ("not-observed",),
        ("kube-ovn-webhook", "kube-ovn-pinger", "kube-ovn-speaker"),
        new_pods=True,
    ),
    Failure("nb-dead", "NB is dead, and refuses connections", dead("nb"), **_NO_NB),
    Failure("nb-hung", "NB hangs, and is silent", hung("nb", "ovsdb-server"), **_NO_NB),
    *(
        Failure(
            name,
            text,
            cause,
            ("OvnbridgeDatabaseLost", "OvnMemberDown", "OvnNoLeader"),
            ("database-unreachable",),
            ("ovn-central",),
        )
        for name, text, cause in (
            ("sb-dead", "SB is dead, and refuses connections", dead("sb")),
            ("sb-hung", "SB hangs, and is silent", hung("sb", "ovsdb-server")),
        )
    ),
    *dead_and_hung(
        "relay",
        "The SB relay",
        "relay",
        program="ovsdb-server",
        alerts=("OvnbridgeNodeDisconnected",),
        findings=("ovn-controller-disconnected",),
        unready=("ovn-central",),
        hung_is_ready=True,
    ),
    *dead_and_hung(
        "northd",
        "ovn-northd",
        "northd",
        program="ovn-northd",
        alerts=("OvnNorthdInactive",),
        findings=("northd-behind",),
        unready=("ovn-central",),
        hung_is_ready=True,
    ),
    *dead_and_hung(
        "ovn-controller",
        "A node's ovn-controller",
        "ovn-controller-node2",
        program="ovn-controller",
        alerts=("OvnbridgeNodeDisconnected", "OvnbridgeSwitchDown"),
        findings=("ovn-controller-disconnected",),
        unready=("ovn-controller",),
    ),
    # ovs-vswitchd loses its lock in the database then, and stops running the userspace datapath.
    Failure("ovsdb-dead", "A node's ovsdb-server is dead", dead("switch-db-node2"), traffic=False, **_NO_SWITCH_DB),
    Failure("ovsdb-hung", "A node's ovsdb-server hangs", hung("switch-db-node2", "ovsdb-server"), **_NO_SWITCH_DB),
    *dead_and_hung(
        "vswitchd",
        "A node's ovs-vswitchd",
        "switch-node2",
        program="ovs-vswitchd",
        alerts=("OvnbridgeSwitchDown", "OvnbridgeNodeUnreachable"),
        findings=("ovs-down",),
        unready=("ovs",),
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
    Failure(
        "node-without-api",
        "A firewall rejects a node's connections to the API server",
        filtered("central", "iifname node2 tcp dport 6443", "reject"),
        ("OvnbridgeApiServerUnreachable", "OvnbridgeWatchLost"),
        ("probe-failed",),
    ),
    Failure("api-dead", "The API server refuses connections", causes.stopped_api_server, **_NO_API),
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
        "bgpd-hung",
        "A speaker's bgpd hangs",
        hung("speaker-node2", "bgpd"),
        ("OvnbridgeBgpSessionDown",),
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
        "uplink-down",
        "A provider network's interface loses its link",
        causes.provider_network_without_link,
        ("OvnbridgeUplinkDown",),
        ("uplink-down",),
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
    """Return the table as Markdown. Failures with the same effects share a row."""
    by_effects = {}
    for failure in FAILURES:
        alerts = ", ".join(f"[{alert}](alerts.md#{alert.lower()})" for alert in failure.alert_names)
        traffic = "work" if failure.traffic else "cut off"
        new_pods = {True: "start", False: "wait", None: "not tested"}[failure.new_pods]
        effects = f"{alerts} | {_diagnosis(failure)} | {traffic} | {new_pods}"
        by_effects.setdefault(effects, []).append(failure.text)
    lines = ["| failure | alerts | `status` and `doctor` | running pods | new pods |", "|---|---|---|---|---|"]
    lines += (f"| {'. '.join(texts)}. | {effects} |" for effects, texts in by_effects.items())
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
