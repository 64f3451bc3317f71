"""The flags of the cni role. Most have Kube-OVN's names and defaults."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from typing import Final
from urllib.parse import urlsplit

from ovnbridge.model.tunnel import AUTO, MODES
from ovnbridge.roles.serving import SERVING_FLAGS
from ovnbridge.settings import Flag, boolean, with_unsupported

_OBJECTS: Final = "the agent reads it from the ProviderNetwork"

_EXPORT_DESTINATIONS: Final = (
    Flag("flow-export-stdout", False, "write flow records to standard output (ovnbridge only)", boolean),
    Flag("flow-export-dir", "", "directory in which to write flow records to NODE.jsonl (ovnbridge only)"),
    Flag("flow-export-otlp", "", "URL of an OTLP/HTTP receiver of flow records (ovnbridge only)"),
)
_EXPORT_TO_FILES: Final = (
    Flag("flow-export-file-mib", 100, "size at which the file of flow records is rotated (ovnbridge only)", int),
    Flag("flow-export-files", 10, "files of flow records to keep, with the current one (ovnbridge only)", int),
)
_EXPORT_TO_ANY: Final = (
    Flag(
        "flow-export-traffic",
        "application",
        "all also exports kubelet probes and ovnbridge's checks (ovnbridge only)",
        choices=("application", "all"),
    ),
    Flag(
        "flow-export-controller",
        "",
        "URL of the controller that names exported records; found by its pods when empty (ovnbridge only)",
    ),
)
_DECLARED: Final = (
    Flag("install-cni-config", False, "install plug-in and network configuration, then exit", boolean),
    Flag("cni-conf-dir", "/etc/cni/net.d", "directory of the network configuration"),
    Flag("cni-conf-file", "/kube-ovn/01-kube-ovn.conflist", "network configuration to install; built in when absent"),
    Flag("cni-conf-name", "01-kube-ovn.conflist", "file name of the network configuration"),
    Flag("cni-chaining", "", "program whose CNI plug-in runs after this one (ovnbridge only)", choices=("", "cilium")),
    Flag("cni-bin-dir", "", "directory to install the CNI plug-in in; nothing is installed when empty"),
    Flag("cni-follow-runtime", False, "also install the plug-in where the runtime looks (ovnbridge only)", boolean),
    Flag("cni-shim", "", "the built CNI plug-in; found beside the package when empty"),
    Flag("iface", "", "tunnel interface: names or patterns, comma separated; by default the one with POD_IP"),
    Flag("host-tunnel-src", False, "allow /32 and /128 addresses as tunnel addresses", boolean),
    Flag("dpdk-tunnel-iface", "br-phy", "tunnel interface of DPDK nodes"),
    Flag("mtu", 0, "MTU of pods; derived from the tunnel interface when 0", int),
    Flag("max-mtu", 0, "upper limit of the pod MTU; 0 for none (ovnbridge only)", int),
    Flag("enable-mirror", False, "mirror all pod traffic to --mirror-iface", boolean),
    Flag("mirror-iface", "mirror0", "interface that receives mirrored traffic"),
    Flag("flow-ring-size", 20000, "flow records to keep of allowed connections, and of drops (ovnbridge only)", int),
    Flag("flow-sample-limit", 5000, "samples per second above which flow records pause (ovnbridge only)", int),
    *_EXPORT_DESTINATIONS,
    *_EXPORT_TO_FILES,
    *_EXPORT_TO_ANY,
    Flag("bind-socket", "/run/openvswitch/kube-ovn-daemon.sock", "socket of the CNI server"),
    Flag("ovs-socket", "", "database of the local Open vSwitch"),
    Flag("service-cluster-ip-range", "10.96.0.0/12", "service CIDRs"),
    Flag("kube-proxy-replacement", False, "implement Services for the host and external clients", boolean),
    Flag("cluster-router", "ovn-cluster", "router of the default VPC"),
    Flag("node-switch", "join", "subnet that joins nodes and pods", inert="the Node's annotations specify it"),
    Flag("encap-checksum", True, "checksum tunnel packets", boolean),
    Flag("tunnel-offload", AUTO, "let the NIC segment tunnel packets; auto tests it (ovnbridge only)", choices=MODES),
    Flag("tunnel-notrack", AUTO, "exempt tunnel packets from conntrack; auto tests it (ovnbridge only)", choices=MODES),
    Flag("enable-pprof", False, "serve profiles", boolean, inert="it profiles Go programs"),
    Flag("pprof-port", 10665, "port of /metrics, /livez and /readyz; 0 for none", int),
    Flag("mac-learning-fallback", False, "provider bridges learn local pods' MAC addresses", boolean),
    Flag("network-type", "geneve", "tunnel type", choices=("geneve", "vxlan", "stt", "vlan")),
    Flag("default-provider-name", "provider", "default provider network", inert=_OBJECTS),
    Flag("default-interface-name", "", "interface of the default provider network", inert=_OBJECTS),
    Flag("external-gateway-config-ns", "kube-system", "namespace of ovn-external-gw-config"),
    Flag("external-gateway-switch", "external", "switch of the external gateway"),
    Flag("enable-metrics", True, "serve metrics", boolean),
    Flag("enable-arp-detect-ip-conflict", True, "detect address conflicts in underlay subnets", boolean),
    Flag("kubelet-dir", "/var/lib/kubelet", "directory of the kubelet, for the volumes of vhost-user sockets"),
    Flag("enable-verbose-conn-check", False, "listen on a TCP and a UDP port for the pingers' checks", boolean),
    Flag("tcp-conn-check-port", 8100, "TCP port of the connection check", int),
    Flag("udp-conn-check-port", 8101, "UDP port of the connection check", int),
    Flag("enable-tproxy", False, "relay kubelet probes to pods in custom VPCs", boolean),
    Flag("ovs-vsctl-concurrency", 100, "concurrent ovs-vsctl processes", int, inert="writes are batched"),
    Flag("enable-acl-sampling", False, "record the flows of policies", boolean, inert="the controller's flag decides"),
    Flag("acl-sampling-set-id", "", "a setting of Kube-OVN's ACL sampling", inert="flow records have their own"),
    Flag("acl-sampling-local-group-id", "", "the group of psample", inert="flow records use IPFIX"),
    Flag("enable-ovn-ipsec", False, "encrypt the tunnels between nodes with IPsec", boolean),
    Flag("cert-manager-ipsec-cert", False, "let cert-manager sign IPsec certificates", boolean),
    Flag("cert-manager-issuer-name", "kube-ovn", "cert-manager's ClusterIssuer; the same as the controller's"),
    Flag("ovn-ipsec-cert-duration", 63072000, "validity of IPsec certificates in seconds", int),
    Flag("set-vxlan-tx-off", False, "disable transmit checksum offload on the VXLAN link", boolean),
    *SERVING_FLAGS,
    Flag("non-primary-cni-mode", False, "another CNI connects the pods' default interface", boolean),
    Flag("node-name", "", "name of this node", env="NODE_NAME"),
    Flag("pod-namespace", "kube-system", "namespace in which ovnbridge is installed", env="POD_NAMESPACE"),
    Flag("pod-ip", "", "address of this node", env="POD_IP"),
    Flag("pod-ips", "", "addresses of this node", env="POD_IPS"),
)
FLAGS: Final = with_unsupported("cni", _DECLARED)


def exports_flows(settings: argparse.Namespace) -> bool:
    """Return whether the export of flow records has a destination."""
    return any(_changed(settings, _EXPORT_DESTINATIONS))


def export_problems(settings: argparse.Namespace) -> Iterator[str]:
    """Yield a message for each flag of the export that is invalid or has no effect."""
    for name in ("otlp", "controller"):
        url = getattr(settings, f"flow_export_{name}")
        if url and not _is_url(url):
            yield f"--flow-export-{name} must be a URL such as http://HOST:PORT, without a user or a query"
    if settings.flow_export_file_mib < 1 or settings.flow_export_files < 2:
        yield "--flow-export-file-mib must be at least 1, and --flow-export-files at least 2"
    if not settings.flow_export_dir:
        yield from (f"--{name} needs --flow-export-dir" for name in _changed(settings, _EXPORT_TO_FILES))
    if not exports_flows(settings):
        destinations = "--flow-export-stdout, --flow-export-dir or --flow-export-otlp"
        yield from (f"--{name} needs {destinations}" for name in _changed(settings, _EXPORT_TO_ANY))


def _changed(settings: argparse.Namespace, flags: tuple[Flag, ...]) -> Iterator[str]:
    return (flag.name for flag in flags if getattr(settings, flag.name.replace("-", "_")) != flag.default)


def _is_url(text: str) -> bool:
    try:
        parts = urlsplit(text)
        has_server = bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False
    is_plain = text.isascii() and text.isprintable() and not any(sign in text for sign in " @?#")
    return parts.scheme in ("http", "https") and has_server and is_plain
