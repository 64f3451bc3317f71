"""Flags of the cni role: Kube-OVN's names and defaults, and two of ours for the plug-in binary."""

from __future__ import annotations

from typing import Final

from ovnbridge.roles.serving import SERVING_FLAGS
from ovnbridge.settings import Flag, boolean, with_unsupported

_OBJECTS: Final = "the controller makes objects that say it"

_DECLARED: Final = (
    Flag("install-cni-config", False, "install plug-in and network configuration, then exit", boolean),
    Flag("cni-conf-dir", "/etc/cni/net.d", "directory of the network configuration"),
    Flag("cni-conf-file", "/kube-ovn/01-kube-ovn.conflist", "network configuration to install; built in when absent"),
    Flag("cni-conf-name", "01-kube-ovn.conflist", "file name of the network configuration"),
    Flag("cni-bin-dir", "", "directory to install the CNI plug-in in; nothing is installed when empty"),
    Flag("cni-shim", "", "the built CNI plug-in; found beside the package when empty"),
    Flag("iface", "", "tunnel interface: names or patterns, comma separated; owner of POD_IP when empty"),
    Flag("host-tunnel-src", False, "let /32 and /128 addresses be tunnel addresses", boolean),
    Flag("dpdk-tunnel-iface", "br-phy", "tunnel interface of nodes labelled for the userspace datapath"),
    Flag("mtu", 0, "MTU of pods; derived from the tunnel interface when 0", int),
    Flag("max-mtu", 0, "largest MTU of pods where it is derived; 0 for any (ovnbridge only)", int),
    Flag("enable-mirror", False, "copy all traffic of pods to --mirror-iface", boolean),
    Flag("mirror-iface", "mirror0", "interface that copies of traffic go to"),
    Flag("bind-socket", "/run/openvswitch/kube-ovn-daemon.sock", "socket that the CNI plug-in talks to"),
    Flag("ovs-socket", "", "database of the local Open vSwitch"),
    Flag("service-cluster-ip-range", "10.96.0.0/12", "service CIDRs"),
    Flag("kube-proxy-replacement", False, "serve Services to this host and to clients outside", boolean),
    Flag("cluster-router", "ovn-cluster", "router of the default VPC"),
    Flag("node-switch", "join", "subnet that joins nodes and pods", inert="the node's annotations say it"),
    Flag("encap-checksum", True, "checksum tunnel packets", boolean),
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
    Flag("kubelet-dir", "/var/lib/kubelet", "directory of the kubelet", inert="the runtime says where a pod is"),
    Flag("enable-verbose-conn-check", False, "answer on two ports, so that pingers can check connections", boolean),
    Flag("tcp-conn-check-port", 8100, "TCP port of that answer", int),
    Flag("udp-conn-check-port", 8101, "UDP port of that answer", int),
    Flag("enable-tproxy", False, "let kubelets' probes reach pods of custom VPCs", boolean),
    Flag("ovs-vsctl-concurrency", 100, "ovs-vsctl processes at once", int, inert="writes are batched"),
    Flag("enable-ovn-ipsec", False, "encrypt what nodes send each other through tunnels", boolean),
    Flag("cert-manager-ipsec-cert", False, "let cert-manager sign IPsec certificates", boolean),
    Flag("cert-manager-issuer-name", "kube-ovn", "issuer of IPsec certificates"),
    Flag("ovn-ipsec-cert-duration", 63072000, "life of IPsec certificates in seconds", int),
    Flag("set-vxlan-tx-off", False, "make checksums of the vxlan link in software", boolean),
    *SERVING_FLAGS,
    Flag("non-primary-cni-mode", False, "another CNI connects the pods' default interface", boolean),
    Flag("node-name", "", "name of this node", env="NODE_NAME"),
    Flag("pod-ip", "", "address of this node", env="POD_IP"),
    Flag("pod-ips", "", "addresses of this node", env="POD_IPS"),
)
FLAGS: Final = with_unsupported("cni", _DECLARED)
