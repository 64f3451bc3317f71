"""The ovnbridge processes of a lab: the controller on the central machine, and an agent on each node.

In a supervised lab they get the command lines and environment of manifests/ovnbridge.yaml, with the lab's paths and
networks. tests/lab/test_chart_differences.py lists every difference. Other labs use the flags of Kube-OVN's manifests.
"""

from __future__ import annotations

import shlex
import sys
from collections.abc import Sequence
from typing import Final

import aiohttp

from ovnbridge.model.address import host_port
from ovnbridge.settings import FLAGS_VARIABLE
from ovnbridge_lab import leaf, manifest
from ovnbridge_lab.accounts import kubeconfig_of, role_container
from ovnbridge_lab.bgp import CLUSTER_AS, ROUTER_AS
from ovnbridge_lab.machine import Holder
from ovnbridge_lab.options import LabOptions, Network
from ovnbridge_lab.ovn import NORTHBOUND_PORT, SOUTHBOUND_PORT
from ovnbridge_lab.paths import LabPaths
from ovnbridge_lab.processes import SLOWDOWN, Component
from ovnbridge_lab.supervised_ovn import with_databases

CONFLIST = "01-kube-ovn.conflist"
CONTROLLER_DEFAULTS: Final = ("--tenancy=strict", "--port-security=true", "--default-vlan-id=100", "--nb-layout=auto")
"""The chart's default values that differ from the controller's own."""

SHARED_WITH_WEBHOOK: Final = frozenset(
    {
        "--default-ls",
        "--default-cidr",
        "--cluster-router",
        "--node-switch",
        "--node-switch-cidr",
        "--service-cluster-ip-range",
        "--enable-anp",
        "--enable-dns-name-resolver",
        "--tenancy",
        "--port-security",
    }
)
"""The controller's flags that the chart also gives to the webhook."""


def controller(options: LabOptions, paths: LabPaths, holder: Holder) -> Component:
    """`ovnbridge --role=controller` as the Deployment kube-ovn-controller runs it."""
    pod = manifest.Pod("kube-ovn-controller-lab", "node1", options.central_addresses[:1])
    arguments = [f"--kubeconfig={kubeconfig_of('controller', options, paths)}"]
    timeouts = _patient_flags() if SLOWDOWN > 1 else []
    if options.supervised:
        environment = with_databases(role_container("controller").environment(pod), options, paths.tls("controller"))
        arguments += _manifest_network_flags(options, timeouts)
    else:
        environment = _environment(pod)
        arguments += [
            f"--ovn-nb-addr={options.remotes(NORTHBOUND_PORT)}",
            f"--ovn-sb-addr={options.remotes(SOUTHBOUND_PORT)}",
            *timeouts,
            *network_flags(options),
        ]
    return _role("controller", "controller", arguments, environment, paths, holder)


def webhook_process(options: LabOptions, paths: LabPaths, holder: Holder) -> Component:
    """`ovnbridge --role=webhook` as the Deployment kube-ovn-webhook runs it, but on the port of its Service."""
    pod = manifest.Pod("kube-ovn-webhook-lab", "node1", options.central_addresses[:1])
    own_flags = (
        f"--kubeconfig={kubeconfig_of('webhook', options, paths)}",
        f"--cert-dir={paths.central / 'serving-certs'}",
        "--port=443",
        *webhook_flags(network_flags(options)),
    )
    if options.supervised:
        container = role_container("webhook")
        return _role("webhook", "webhook", container.arguments(own_flags), container.environment(pod), paths, holder)
    return _role("webhook", "webhook", (*own_flags, "--health-probe-port=10663"), _environment(pod), paths, holder)


def _patient_flags() -> list[str]:
    """Return the controller's default timeouts as flags, scaled for an emulated CPU."""
    lease = {"lease-duration": 30, "renew-deadline": 20, "retry-period": 6}
    database = {"con-timeout": 3, "inactivity-timeout": 10}
    return [
        *(f"--leader-elect-{name}={seconds * SLOWDOWN:.0f}s" for name, seconds in lease.items()),
        *(f"--ovsdb-{name}={seconds * SLOWDOWN:.0f}" for name, seconds in database.items()),
    ]


def _bfd_flags() -> list[str]:
    """Return the default BFD intervals as flags, scaled for an emulated CPU, or no flags on a real one.

    An emulated CPU delays probes for longer than the default detection time of 300 ms. A session then goes down on a
    working link, and the gateway port moves. NB stores BFD intervals, so these flags are among the `network_flags`.
    """
    if SLOWDOWN <= 1:
        return []
    defaults = {"bfd-min-rx": 100, "bfd-min-tx": 100, "gateway-failover-interval": 400, "gateway-retry-interval": 3000}
    return [f"--{name}={milliseconds * SLOWDOWN:.0f}" for name, milliseconds in defaults.items()]


def network_flags(options: LabOptions) -> tuple[str, ...]:
    """Return the controller flags that define the network. `plan` and the other commands need the same ones."""
    if options.supervised:
        return _manifest_network_flags(options, ())
    return (
        *_address_plan_flags(options),
        *_bfd_flags(),
        "--image=localhost/ovnbridge/ovnbridge",
        "--vpc-source-routes=false",  # the distribution's OVN lacks Kube-OVN's patches
        *(CONTROLLER_DEFAULTS if options.chart_defaults else ()),
        *options.controller_args,
    )


def _manifest_network_flags(options: LabOptions, further: Sequence[str]) -> tuple[str, ...]:
    replacements = [*_address_plan_flags(options), *_bfd_flags(), *further]
    has_own_cidr = any(argument.startswith("--default-cidr") for argument in options.controller_args)
    if has_own_cidr or options.network.pods != Network().pods:
        replacements.append("--default-gateway=")
    return (*role_container("controller").arguments(replacements), *options.controller_args)


def _address_plan_flags(options: LabOptions) -> list[str]:
    network = options.network
    return [
        f"--default-cidr={network.pods}",
        f"--node-switch-cidr={network.join}",
        f"--service-cluster-ip-range={network.services}",
        *(["--network-type=vxlan"] if options.tunnel == "vxlan" else []),
    ]


def command_environment(options: LabOptions, paths: LabPaths) -> dict[str, str]:
    """Return the variables with which `ovnbridge doctor` and the other commands need no flags, as in a pod."""
    return {
        "KUBECONFIG": str(paths.nodes_kubeconfig),
        "OVN_NB_ADDR": options.remotes(NORTHBOUND_PORT),
        "OVN_SB_ADDR": options.remotes(SOUTHBOUND_PORT),
        "OVN_TLS_DIR": str(paths.tls("controller")),
        FLAGS_VARIABLE: shlex.join(network_flags(options)),
    }


def node_agent(options: LabOptions, paths: LabPaths, name: str, number: int, holder: Holder) -> Component:
    """`ovnbridge --role=cni` as the DaemonSet kube-ovn-cni runs it."""
    pod = manifest.Pod(f"kube-ovn-cni-{name}", name, options.node_addresses(number))
    arguments: Sequence[str] = (
        f"--ovs-socket=unix:{paths.node(name)}/run/db.sock",
        f"--bind-socket={paths.cni_socket(name)}",
        f"--kubeconfig={kubeconfig_of('cni', options, paths)}",
        f"--cni-conf-dir={paths.cni_configuration(name)}",
        f"--cni-conf-name={CONFLIST}",
        f"--cni-bin-dir={paths.cni_binaries(name)}",
        f"--service-cluster-ip-range={options.network.services}",
        f"--kube-proxy-replacement={str(options.kube_proxy == 'none').lower()}",
        *(["--network-type=vxlan"] if options.tunnel == "vxlan" else []),
        *_flow_export_flags(options),
    )
    if options.supervised:
        container = role_container("cni")
        arguments = container.arguments(arguments)
        environment = container.environment(pod)
    else:
        environment = _environment(pod) | {"ENABLE_BIND_LOCAL_IP": "true"}
    return _role("cni", f"cni-{name}", (*arguments, *options.cni_args), environment, paths, holder)


def _flow_export_flags(options: LabOptions) -> list[str]:
    """The lab's controller is no pod, so an agent that exports flow records cannot find it."""
    exports = any(argument.startswith("--flow-export-") for argument in options.cni_args)
    return [f"--flow-export-controller=http://{host_port(options.central_addresses[0], 10660)}"] if exports else []


def speaker(options: LabOptions, paths: LabPaths, name: str, number: int, holder: Holder) -> Component:
    """`ovnbridge --role=speaker` as the DaemonSet kube-ovn-speaker runs it, with the lab's router or leaf."""
    to_router = (f"--neighbor-as={ROUTER_AS}", f"--neighbor-address={options.router_addresses[0]}")
    arguments = (
        f"--kubeconfig={paths.nodes_kubeconfig}",
        f"--cluster-as={CLUSTER_AS}",
        *(leaf.speaker_flags(options) if options.evpn else to_router),
    )
    environment = _environment(manifest.Pod(f"kube-ovn-speaker-{name}", name, options.node_addresses(number)))
    environment["TMPDIR"] = str(paths.node(name))  # process IDs, which name FRR's directory, repeat between labs
    return _role("speaker", f"speaker-{name}", arguments, environment, paths, holder)


async def serves_pods(options: LabOptions, paths: LabPaths, node: str) -> bool:
    """Return whether a runtime would consider the node's agent ready: it is configured, and CNI STATUS succeeds."""
    primary = "--non-primary-cni-mode=true" not in options.cni_args  # a secondary CNI writes no configuration
    if primary and not any(paths.cni_configuration(node).glob("*.conf*")):
        return False
    connector = aiohttp.UnixConnector(str(paths.cni_socket(node)))
    network = {"cniVersion": "1.1.0", "name": "kube-ovn", "type": "kube-ovn"}
    try:
        async with (
            aiohttp.ClientSession(connector=connector, timeout=aiohttp.ClientTimeout(total=5)) as session,
            session.post("http://agent/cni/v1", headers={"Cni-Command": "STATUS"}, json=network) as response,
        ):
            return response.ok
    except (aiohttp.ClientError, TimeoutError):
        return False


def _environment(pod: manifest.Pod) -> dict[str, str]:
    return {
        "POD_NAME": pod.name,
        "POD_NAMESPACE": manifest.NAMESPACE,
        "NODE_NAME": pod.node,
        "KUBE_NODE_NAME": pod.node,
        "POD_IP": pod.addresses[0],
        "POD_IPS": ",".join(pod.addresses),
        "HOST_IP": pod.addresses[0],
        "PYTHONUNBUFFERED": "1",
    }


def _role(
    role: str, name: str, arguments: Sequence[str], environment: dict[str, str], paths: LabPaths, holder: Holder
) -> Component:
    command = holder.enter(sys.executable, "-m", "ovnbridge", f"--role={role}", *arguments)
    return Component(name, command, log=paths.log(name), environment=environment)


def webhook_flags(controller_flags: Sequence[str]) -> list[str]:
    """Return the flags of `SHARED_WITH_WEBHOOK`, each with its value, which may be a separate argument."""
    kept = []
    is_shared = False
    for argument in controller_flags:
        if argument.startswith("-"):
            is_shared = argument.partition("=")[0] in SHARED_WITH_WEBHOOK
        if is_shared:
            kept.append(argument)
    return kept
