"""A stand-in for Cilium's plug-in in the chaining mode generic-veth.

It finds both ends of the veth pair as Cilium does, and attaches BPF programs to the host's end. They drop IP packets
to a pod whose name starts with `no-ingress`, and from one whose name starts with `no-egress`. ARP passes.
"""

from __future__ import annotations

import shlex
import sys
from pathlib import Path

_PROGRAM = f"""#!/usr/bin/env -S {shlex.quote(sys.executable)} -S
import json, os, subprocess, sys

def links(*command):
    return json.loads(subprocess.check_output(command))

configuration = json.load(sys.stdin)
if os.environ["CNI_COMMAND"] == "ADD":
    inside = links("nsenter", "--net=" + os.environ["CNI_NETNS"], "ip", "-j", "address", "show", "type", "veth")
    veth = next(link for link in inside if link.get("ifname"))
    assert veth["addr_info"][0]["local"] == configuration["prevResult"]["ips"][0]["address"].split("/")[0]
    (host,) = (link["ifname"] for link in links("ip", "-j", "link") if link["ifindex"] == veth["link_index"])
    subprocess.check_call(["tc", "qdisc", "add", "dev", host, "clsact"])
    for name, hook in (("no-ingress", "egress"), ("no-egress", "ingress")):
        if "K8S_POD_NAME=" + name in os.environ["CNI_ARGS"]:
            drop = ["protocol", "ip", "bpf", "da", "bytecode", "1,6 0 0 2"]
            subprocess.check_call(["tc", "filter", "add", "dev", host, hook, *drop])
    json.dump(configuration["prevResult"], sys.stdout)
"""


def install(binaries: Path) -> None:
    """Put the stand-in into a node's directory of CNI plug-ins."""
    new = binaries / "cilium-cni.new"
    new.write_text(_PROGRAM)
    new.chmod(0o755)
    new.rename(binaries / "cilium-cni")


HOST_MARK = """
    nft add table ip cilium
    nft add chain ip cilium own '{ type filter hook output priority -140; }'
    nft add rule ip cilium own 'meta mark set meta mark & 0xfffff0ff | 0xc00'
    nft add chain ip cilium policy_of_pods '{ type filter hook postrouting priority 500; }'
    nft add rule ip cilium policy_of_pods 'ip saddr 100.65.0.2 meta mark & 0xf00 != 0xc00 drop'
"""
"""A script for a node. Cilium exempts the kubelet's probes from a pod's policy only by this mark."""


def translation(endpoints):
    """Return a script for a pod. It replaces cluster IPs before Open vSwitch sees them, as Cilium's programs do."""
    script = "nft add table ip cilium; nft add chain ip cilium out '{ type nat hook output priority -100; }';"
    return script + "".join(
        f"nft add rule ip cilium out ip daddr {host} dnat to {pod};" for host, pod in endpoints.items()
    )
