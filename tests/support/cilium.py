"""A stand-in for Cilium's plug-in in the chaining mode generic-veth.

It finds both ends of the veth pair as Cilium does, and attaches BPF programs to the host's end. They drop IP packets
to a pod whose name starts with `no-ingress`, and from one whose name starts with `no-egress`. ARP passes.
"""

from __future__ import annotations

import sys
from pathlib import Path

_PROGRAM = f"""#!{sys.executable} -S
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
