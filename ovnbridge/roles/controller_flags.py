"""Flags of the controller role, with Kube-OVN's names and defaults.

Flags that affect what is compiled are declared as fields of `compile.options.Options` or of a feature's own struct.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Sequence
from itertools import combinations
from typing import Final

from ovnbridge.compile.options import PROTOCOLS, Options
from ovnbridge.compile.policies.flow_records import ALWAYS
from ovnbridge.compile.vpcs.defaults import UNDERLAY
from ovnbridge.controller.recomputes.budget import DEFAULT_SHARE
from ovnbridge.features import FEATURES
from ovnbridge.model import address
from ovnbridge.ovn.remotes import TLS_FLAGS
from ovnbridge.roles.serving import SERVING_FLAGS
from ovnbridge.settings import (
    KLOG_FLAGS,
    Flag,
    boolean,
    comma_list,
    duration,
    flags_from,
    parse,
    values_for,
    with_unsupported,
)

_DECLARED: Final = (
    Flag("ovn-nb-addr", "", "OVN NB remotes, comma separated", env="OVN_NB_ADDR"),
    Flag("ovn-sb-addr", "", "OVN SB remotes, comma separated", env="OVN_SB_ADDR"),
    *TLS_FLAGS,
    *flags_from(Options),
    *(flag for struct in FEATURES.options for flag in flags_from(struct)),
    Flag("ovn-timeout", 60, "deadline of a database transaction in seconds", int),
    Flag("ovsdb-con-timeout", 3, "timeout of a database connection in seconds", int),
    Flag("ovsdb-con-maxretry", 60, "database connection attempts", int, inert="connections are retried forever"),
    Flag("ovsdb-inactivity-timeout", 10, "probe interval of database connections in seconds", int),
    Flag("leader-elect-lease-duration", 30.0, "duration of the leader-election Lease", duration),
    Flag("leader-elect-renew-deadline", 20.0, "time after which a leader that cannot renew steps down", duration),
    Flag("leader-elect-retry-period", 6.0, "interval between attempts to acquire or renew the Lease", duration),
    *(
        Flag(f"cluster-{protocol}{kind}-loadbalancer", f"cluster-{protocol}{kind}-loadbalancer", "load balancer name")
        for protocol in PROTOCOLS
        for kind in ("", "-session")
    ),
    Flag("worker-num", 3, "workers for each kind", int, inert="there are no worker queues"),
    Flag("enable-pprof", False, "serve profiles", boolean, inert="it profiles Go programs"),
    Flag("pprof-port", 10660, "port of /metrics, /livez and /readyz; 0 for none", int),
    Flag("nodepg-probe-time", 1, "minutes between node port group checks", int, inert="they are updated immediately"),
    Flag("enable-metrics", True, "serve metrics", boolean),
    Flag("cert-manager-ipsec-cert", False, "let cert-manager sign IPsec certificates", boolean),
    Flag("cert-manager-issuer-name", "kube-ovn", "cert-manager's ClusterIssuer for them (ovnbridge only)"),
    Flag("gc-interval", 360, "seconds between garbage collections", int, inert="stale rows are deleted immediately"),
    Flag("inspect-interval", 20, "seconds between inspections", int, inert="state is compared at every change"),
    Flag("recompute-budget", DEFAULT_SHARE, "share of ovn-northd's time for changes of tenants' networks", float),
    Flag("recompute-time", 0.0, "duration of one recompute of ovn-northd; 0 estimates it from NB's size", duration),
    Flag("self-check-interval", 0.0, "interval between checks against a full recomputation; 0 disables them", duration),
    Flag("self-check-remote", False, "accept POST /self-check from other hosts", boolean),
    Flag("cust-crd-retry-min-delay", 1, "minimum retry delay", int, inert="there are no rate-limited queues"),
    Flag("cust-crd-retry-max-delay", 20, "maximum retry delay", int, inert="there are no rate-limited queues"),
    *(
        Flag(f"acl-sampling-{name}", "", "a setting of Kube-OVN's ACL sampling", inert="flow records have their own")
        for name in (
            *("set-id", "app-id-new", "app-id-established", "collector-id-allow", "collector-id-default-deny"),
            *("allow-probability-percent", "default-deny-probability-percent"),
        )
    ),
    Flag("frr-image", "", "image of FRR in egress gateways"),
    *SERVING_FLAGS,
    Flag("pod-name", "", "identity in the leader election", env="POD_NAME"),
)
FLAGS: Final = with_unsupported("controller", _DECLARED)


def flag_problems(settings: argparse.Namespace) -> Iterator[str]:
    """Yield an error for each flag that is invalid or conflicts with another."""
    if settings.cert_manager_ipsec_cert and not settings.cert_manager_issuer_name:
        yield "--cert-manager-ipsec-cert needs --cert-manager-issuer-name"
    yield from _cidr_problems(settings)
    if settings.network_type == UNDERLAY and not settings.default_interface_name:
        yield "--network-type=vlan needs --default-interface-name"
    if settings.ovsdb_inactivity_timeout <= settings.ovsdb_con_timeout:
        yield "--ovsdb-inactivity-timeout must be longer than --ovsdb-con-timeout"
    if settings.gateways_per_vpc < 0 or settings.gateways_per_vpc == 1:
        yield f"--gateways-per-vpc {settings.gateways_per_vpc} leaves no standby: write 2 or more, or 0 for all nodes"
    if not 1 <= settings.flow_drop_one_in <= ALWAYS:
        yield f"--flow-drop-one-in {settings.flow_drop_one_in} must be 1 to {ALWAYS}"
    if not 0 < settings.recompute_budget <= 1:
        yield f"--recompute-budget {settings.recompute_budget} must be more than 0, and at most 1"
    if not 0 <= settings.recompute_time <= 600:
        yield "--recompute-time must be 0 to 10m"
    life, deadline = settings.leader_elect_lease_duration, settings.leader_elect_renew_deadline
    if not life > deadline > 1.2 * settings.leader_elect_retry_period:
        yield (
            "--leader-elect-lease-duration must be longer than --leader-elect-renew-deadline, "
            "which must be longer than 1.2 times --leader-elect-retry-period"
        )


def _cidr_problems(settings: argparse.Namespace) -> Iterator[str]:
    cidrs = {
        "--default-cidr": settings.default_cidr,
        "--node-switch-cidr": settings.node_switch_cidr,
        "--service-cluster-ip-range": ",".join(settings.service_cluster_ip_range),
    }
    unread = {name for name, value in cidrs.items() if not address.protocol(value.replace(" ", ""))}
    for name in sorted(unread):
        yield f"{name} {cidrs[name]!r} must be one CIDR or one per family, such as 10.16.0.0/16,fd00:10:16::/112"
    readable = {name: value for name, value in cidrs.items() if name not in unread}
    for name, value in readable.items():
        if special := address.special_range(value):
            yield f"{name} {value} overlaps the special range {special}"
    for first, second in combinations(readable, 2):
        if address.overlaps(readable[first], readable[second]):
            yield f"{first} {readable[first]} overlaps {second} {readable[second]}"


def compile_options(settings: argparse.Namespace) -> Options:
    """Return the options of the compiler, including those that features declare."""
    kinds = [f"{protocol}{kind}" for protocol in PROTOCOLS for kind in ("", "-session")]
    return Options(
        **values_for(Options, settings),
        load_balancers={k: getattr(settings, f"cluster_{k.replace('-', '_')}_loadbalancer") for k in kinds},
        features=tuple(struct(**values_for(struct, settings)) for struct in FEATURES.options),
    )


def flags_of(command: Sequence[str]) -> list[str]:
    """Return the controller's flags in a process's command line, or none if it does not run that role."""
    at = next((at for at, word in enumerate(command) if word.startswith("--role=")), len(command))
    if at == len(command) or "controller" not in comma_list(command[at].removeprefix("--role=")):
        return []
    given = command[at + 1 :]
    _, others = parse((*FLAGS, *KLOG_FLAGS), given, prog="ovnbridge")
    return [word for word in given if word not in others]
