"""Derives the chart's values from the command lines, variables and volumes of a running Kube-OVN.

The running workloads are the only source that every kind of installation has, and they include later edits by hand.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import msgspec

from ovnbridge.model.numbers import is_whole
from ovnbridge.model.resource import SERVICE, SERVICE_ACCOUNT
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Json, labels_of, name_of
from ovnbridge.operations.installation.parts import Installation
from ovnbridge.operations.migration import pod_settings
from ovnbridge.roles import cni, controller_flags
from ovnbridge.settings import KLOG_FLAGS, Flag, boolean, with_unsupported

_STACK: Final = "STACK"
"""In a key below, the section of the cluster's address families: `ipv4`, `ipv6` or `dual_stack`."""
_CONTROLLER: Final = {
    "default-ls": "networking.DEFAULT_SUBNET",
    "default-cidr": f"{_STACK}.POD_CIDR",
    "default-gateway": f"{_STACK}.POD_GATEWAY",
    "default-gateway-check": "func.CHECK_GATEWAY",
    "default-logical-gateway": "func.LOGICAL_GATEWAY",
    "default-u2o-interconnection": "func.U2O_INTERCONNECTION",
    "default-exclude-ips": "networking.EXCLUDE_IPS",
    "cluster-router": "networking.DEFAULT_VPC",
    "node-switch": "networking.NODE_SUBNET",
    "node-switch-cidr": f"{_STACK}.JOIN_CIDR",
    "service-cluster-ip-range": f"{_STACK}.SVC_CIDR",
    "network-type": "networking.NETWORK_TYPE",
    "default-provider-name": "networking.vlan.PROVIDER_NAME",
    "default-interface-name": "networking.vlan.VLAN_INTERFACE_NAME",
    "default-exchange-link-name": "networking.EXCHANGE_LINK_NAME",
    "default-vlan-name": "networking.vlan.VLAN_NAME",
    "default-vlan-id": "networking.vlan.VLAN_ID",
    "enable-lb": "func.ENABLE_LB",
    "enable-np": "func.ENABLE_NP",
    "np-enforcement": "func.NP_ENFORCEMENT",
    "enable-eip-snat": "networking.ENABLE_EIP_SNAT",
    "enable-external-vpc": "func.ENABLE_EXTERNAL_VPC",
    "enable-ovn-ipsec": "func.ENABLE_OVN_IPSEC",
    "enable-ecmp": "networking.ENABLE_ECMP",
    "enable-lb-svc": "func.ENABLE_LB_SVC",
    "keep-vm-ip": "func.ENABLE_KEEP_VM_IP",
    "enable-anp": "func.ENABLE_ANP",
    "enable-dns-name-resolver": "func.ENABLE_DNS_NAME_RESOLVER",
    "enable-live-migration-optimize": "func.ENABLE_LIVE_MIGRATION_OPTIMIZE",
    "ovsdb-con-timeout": "func.OVSDB_CON_TIMEOUT",
    "ovsdb-inactivity-timeout": "func.OVSDB_INACTIVITY_TIMEOUT",
    "node-local-dns-ip": "networking.NODE_LOCAL_DNS_IP",
    "skip-conntrack-dst-cidrs": "networking.SKIP_CONNTRACK_DST_CIDRS",
    "non-primary-cni-mode": "cni_conf.NON_PRIMARY_CNI",
    "secure-serving": "func.SECURE_SERVING",
    "enable-metrics": "networking.ENABLE_METRICS",
}
"""The controller's flags that the chart always passes. A flag that Kube-OVN's lacks has the flag's own default."""
_AGENT: Final = {
    "iface": "networking.IFACE",
    "set-vxlan-tx-off": "func.SET_VXLAN_TX_OFF",
    "enable-tproxy": "func.ENABLE_TPROXY",
}
_SET_BY_CHART: Final = {
    "controller": {"image", "ovn-nb-addr", "ovn-sb-addr", "pprof-port", "enable-acl-sampling", *_CONTROLLER},
    "cni": {
        *("install-cni-config", "cni-conf-dir", "cni-conf-file", "cni-conf-name", "network-type", "pprof-port"),
        *("service-cluster-ip-range", "cluster-router", "enable-ovn-ipsec", "non-primary-cni-mode"),
        *("secure-serving", "enable-metrics", "ovs-socket", "bind-socket", *_AGENT),
    },
}
_ROLE_FLAGS: Final = {
    "controller": with_unsupported("controller", (*controller_flags.FLAGS, *KLOG_FLAGS)),
    "cni": with_unsupported("cni", (*cni.role.flags, *KLOG_FLAGS)),
}
_VARIABLES: Final = {
    "ovn-central": {
        "ENABLE_BIND_LOCAL_IP": "func.ENABLE_BIND_LOCAL_IP",
        "OVN_NORTHD_PROBE_INTERVAL": "networking.OVN_NORTHD_PROBE_INTERVAL",
        "OVN_NORTHD_N_THREADS": "networking.OVN_NORTHD_N_THREADS",
    },
    "ovs-ovn": {
        "HW_OFFLOAD": "func.HW_OFFLOAD",
        "TUNNEL_TYPE": "networking.TUNNEL_TYPE",
        "OVN_REMOTE_PROBE_INTERVAL": "networking.OVN_REMOTE_PROBE_INTERVAL",
        "OVN_REMOTE_OPENFLOW_INTERVAL": "networking.OVN_REMOTE_OPENFLOW_INTERVAL",
    },
}
_VOLUMES: Final = {
    "ovn-central": {"host-config-ovn": "OVN_DIR"},
    "ovs-ovn": {"host-config-openvswitch": "OPENVSWITCH_DIR"},
    "kube-ovn-cni": {
        "cni-conf": "cni_conf.CNI_CONF_DIR",
        "cni-bin": "cni_conf.CNI_BIN_DIR",
        "ovs-ipsec-keys": "OVN_IPSEC_KEY_DIR",
    },
}
_GROUPS_FIRST_SINCE: Final = 16
_MASTER_LABELS: Final = ("kube-ovn/role=master", "node-role.kubernetes.io/control-plane=")
_VARIABLE: Final = re.compile(r"\$\((\w+)\)")


class Derived(msgspec.Struct):
    """The values, the controller's flags for a dry run, and what could not be carried over."""

    values: Json
    controller_flags: list[str]
    unknown_flags: list[str]
    problems: list[str]


def environment(workload: Json) -> dict[str, str]:
    """Return the variables of a workload's first container that have a fixed value."""
    variables = parts.pod_spec(workload)["containers"][0].get("env") or ()
    return {variable["name"]: variable.get("value", "") for variable in variables if "valueFrom" not in variable}


def flags(words: Iterable[str], variables: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return the flags of a command line by name. A flag without a value is `true`."""
    given: dict[str, str] = {}
    awaits_value = ""
    for raw in words:
        word = _VARIABLE.sub(lambda found: (variables or {}).get(found[1], found[0]), raw)
        if word.startswith("-"):
            name, has_value, value = word.lstrip("-").partition("=")
            given[name] = value.strip('"') if has_value else "true"  # the chart kube-ovn-v2 quotes some values
            awaits_value = "" if has_value else name
        elif awaits_value:
            given[awaits_value] = word
            awaits_value = ""
    return given


def flags_of(workload: Json) -> dict[str, str]:
    """Return the flags of a workload's first container."""
    return flags(parts.command_line(workload), environment(workload))


def host_paths(workload: Json) -> dict[str, str]:
    """Return a workload's directories on the host, by volume name."""
    volumes = parts.pod_spec(workload).get("volumes") or ()
    return {volume["name"]: volume["hostPath"]["path"] for volume in volumes if "hostPath" in volume}


def member_addresses(central: Json) -> list[str]:
    """Return the addresses of the Raft members, or none for a server without Raft."""
    return [address.strip() for address in environment(central).get("NODE_IPS", "").split(",") if address.strip()]


def _text(flag: Flag) -> str:
    """Return a flag's default as it would be written."""
    if isinstance(flag.default, tuple):
        return ",".join(flag.default)
    return str(flag.default).lower() if isinstance(flag.default, bool) else str(flag.default)


def _typed(text: str) -> Any:
    if text.lower() in ("true", "false"):
        return text.lower() == "true"
    return int(text) if is_whole(text) else text


def derive(
    installation: Installation, nodes: list[Json], *, has_neighbours: bool, datapath: str, version: str = ""
) -> Derived:
    """Derive the values. `has_neighbours` says that other programs may expect Kube-OVN's pods of `ovn-central`."""
    controller, agent, central = (
        installation.select(part)[0] for part in (parts.CONTROLLER, parts.AGENT, parts.CENTRAL[0])
    )
    given = {"controller": flags_of(controller), "cni": flags_of(agent)}
    if parts.minor_of(version or installation.version) < _GROUPS_FIRST_SINCE:
        given["controller"]["security-groups-after-acls"] = "true"
    settings = pod_settings.carried(installation)
    if boolean(given["controller"].get("enable-acl-sampling", "false")):
        settings["ovnbridge.flowRecords"] = "policies"
    unknown = []
    for role, table in (("controller", _CONTROLLER), ("cni", _AGENT)):
        known = {flag.name: flag for flag in _ROLE_FLAGS[role]}
        for name, key in table.items():
            text = given[role].get(name, _text(known[name]))
            is_text = isinstance(known[name].default, str | tuple) or name == "default-vlan-id"
            settings[key] = text if is_text else boolean(text) if known[name].parse is boolean else _typed(text)
        settings[f"ovnbridge.extraArgs.{role}"] = list(_extra_arguments(role, given[role], known))
        unknown += [f"--{name}" for name in given[role] if name not in known]
    settings |= _of_workloads(installation)
    settings |= _of_optional_parts(installation)
    problems = []
    members = member_addresses(central)
    if label := _master_label(central, members, nodes):
        settings["MASTER_NODES_LABEL"] = label
    else:
        problems.append(
            f"No label selects exactly the nodes of ovn-central ({', '.join(members) or 'one node'}). "
            f"Give them, and no other node, the label {_MASTER_LABELS[0]}."
        )
    settings |= {
        "MASTER_NODES": ",".join(members),
        "networking.ENABLE_SSL": environment(central).get("ENABLE_SSL", "").lower() == "true",
        "ovnbridge.databases": "cluster" if members else "single",
        "ovnbridge.controllers": min(3, max(1, len(members))),
        "ovnbridge.centralLayout": "kube-ovn" if has_neighbours else "standard",
        "ovnbridge.containerNames": "kube-ovn",
        "ovnbridge.datapath": datapath,
        "ovnbridge.tenancy": "open",
        "ovnbridge.portSecurity": False,
    }
    controller_names = {flag.name for flag in _ROLE_FLAGS["controller"]} - {"image", "ovn-nb-addr", "ovn-sb-addr"}
    for_dry_run = [f"--{name}={value}" for name, value in given["controller"].items() if name in controller_names]
    return Derived(_nested(settings), for_dry_run, unknown, problems)


def _extra_arguments(role: str, given: Mapping[str, str], known: Mapping[str, Flag]) -> Iterator[str]:
    """Yield the flags that have an effect, differ from their default, and are not among the chart's own."""
    klog = {flag.name for flag in KLOG_FLAGS}
    for name, value in given.items():
        flag = known.get(name)
        if flag is not None and not flag.inert and name not in _SET_BY_CHART[role] | klog and value != _text(flag):
            yield f"--{name}={value}"


def _of_workloads(installation: Installation) -> dict[str, Any]:
    """Return the settings in variables, volumes and init containers, and the credentials for the registry."""
    settings: dict[str, Any] = {}
    secrets: list[Json] = []
    for workload in installation.select(*parts.WORKLOADS):
        name = name_of(workload)
        pod = parts.pod_spec(workload)
        variables = environment(workload)
        paths = host_paths(workload)
        settings |= {key: _typed(variables[old]) for old, key in _VARIABLES.get(name, {}).items() if variables.get(old)}
        settings |= {key: paths[volume] for volume, key in _VOLUMES.get(name, {}).items() if volume in paths}
        secrets += pod.get("imagePullSecrets") or ()
        for container in (*pod.get("initContainers", ()), *pod["containers"]):
            file_name = flags([*container.get("command", ()), *container.get("args", ())]).get("cni-conf-name", "")
            if file_name.endswith("-kube-ovn.conflist"):
                settings["cni_conf.CNI_CONFIG_PRIORITY"] = file_name.removesuffix("-kube-ovn.conflist")
    for account in installation.of_kind(SERVICE_ACCOUNT):
        secrets += account.get("imagePullSecrets") or ()
    settings["global.registry.imagePullSecrets"] = sorted({secret["name"] for secret in secrets if secret.get("name")})
    for part, section in ((parts.CONTROLLER, "controller"), (parts.AGENT, "agent")):
        if port := flags_of(installation.select(part)[0]).get("pprof-port"):
            settings[f"{section}.metrics.port"] = int(port)
    return settings


def _of_optional_parts(installation: Installation) -> dict[str, Any]:
    """Turn on the components that Kube-OVN runs, and no others."""
    settings: dict[str, Any] = {
        "ovnbridge.webhook": installation.first(parts.WEBHOOK) is not None,
        "ovnbridge.monitor": installation.first(parts.MONITOR) is not None,
        "ovnbridge.pinger": installation.first(parts.PINGER) is not None,
        "ovnbridge.icServer": installation.first(*parts.IC_SERVERS) is not None,
        "func.ENABLE_IC": installation.first(parts.IC_CONTROLLER) is not None,
    }
    if pinger := installation.first(parts.PINGER):
        for name, key in (("external-address", "ADDRESS"), ("external-dns", "DOMAIN")):
            target = flags_of(pinger).get(name, "")
            if " " not in target:  # the chart kube-ovn-v2 of 1.14 joins both flags by mistake
                settings[f"{_STACK}.PINGER_EXTERNAL_{key}"] = target
    if speaker := installation.first(parts.SPEAKER):
        klog = {flag.name for flag in KLOG_FLAGS}
        settings["bgpSpeaker.enabled"] = True
        settings["bgpSpeaker.args"] = [
            f"--{name}={text}" for name, text in flags_of(speaker).items() if name not in klog
        ]
        settings["bgpSpeaker.nodeSelector"] = parts.pod_spec(speaker).get("nodeSelector") or {}
    if (service := installation.first((SERVICE, "ovn-nb"))) and service["spec"].get("type") != "ClusterIP":
        exposure = ("type", "loadBalancerIP", "externalTrafficPolicy")
        settings |= {f"ovn-central.service.{key}": service["spec"][key] for key in exposure if key in service["spec"]}
    return settings


def _master_label(central: Json, members: list[str], nodes: list[Json]) -> str:
    """Return a label that the members' nodes have and no other node has, or "". `key=` matches any value."""
    pod = parts.pod_spec(central)
    candidates = [f"{key}={value}" for key, value in (pod.get("nodeSelector") or {}).items()]
    required = pod.get("affinity", {}).get("nodeAffinity", {}).get("requiredDuringSchedulingIgnoredDuringExecution", {})
    for term in required.get("nodeSelectorTerms", ()):
        for expression in term.get("matchExpressions", ()):
            candidates.append(f"{expression['key']}={(expression.get('values') or [''])[0]}")
    hosts = {
        name_of(node)
        for node in nodes
        if any(entry["address"] in members for entry in node.get("status", {}).get("addresses", ()))
    }
    for label in (*candidates, *_MASTER_LABELS):
        key, _, value = label.partition("=")
        selected = {name_of(node) for node in nodes if key in labels_of(node) and value in ("", labels_of(node)[key])}
        if key != "kubernetes.io/os" and selected and (selected == hosts if members else len(selected) == 1):
            return label
    return ""


def _nested(settings: Mapping[str, Any]) -> Json:
    """Turn dotted keys into sections, and name the section of the address families."""
    families = {6 if ":" in cidr else 4 for cidr in settings[f"{_STACK}.POD_CIDR"].split(",")}
    stack = "dual_stack" if len(families) == 2 else f"ipv{min(families)}"
    values: Json = {"networking": {"NET_STACK": stack}}
    for key, value in settings.items():
        *sections, last = (stack if part == _STACK else part for part in key.split("."))
        inner = values
        for section in sections:
            inner = inner.setdefault(section, {})
        inner[last] = value
    return values
