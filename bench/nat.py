"""Measures NAT in OVN.

`compile`: the CPU time to allocate many EIPs and compile their rules (target: under 5 s for 1,000 with 10,000 rules),
and then one more rule (target: constant). `failover`: the silence when the active gateway node fails (target: 3 s).
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import re
import signal
import statistics
from itertools import pairwise
from pathlib import Path
from typing import Any

from ovnbridge_lab import Lab

from bench.subnets import cpu, put
from ovnbridge.compile.options import Options
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.features import FEATURES
from ovnbridge.reactor import Reactor

_EXAMPLE = Path(__file__).parents[1] / "examples" / "vpc-nat.yaml"
_RULES_PER_EIP = 10
_EIPS_PER_VPC = 20


def _object(kind: str, name: str, **spec: Any) -> dict[str, Any]:
    return {"kind": kind, "metadata": {"name": name}, "spec": spec}


def _dnat(eip: int, port: int) -> dict[str, Any]:
    target = {"vpc": f"vpc-{eip // _EIPS_PER_VPC}", "v4Ip": f"10.70.{eip % _EIPS_PER_VPC}.10", "internalPort": "80"}
    return _object("OvnDnatRule", f"dnat-{eip}-{port}", ovnEip=f"eip-{eip}", externalPort=str(port), **target)


def objects(eips: int) -> list[dict[str, Any]]:
    """Return VPCs with 20 EIPs each. An EIP has a floating IP, an SNAT rule and eight forwarded ports."""
    marks = {"labels": {"ovn.kubernetes.io/external-gw": "true"}, "annotations": {"ovn.kubernetes.io/chassis": "one"}}
    found = [
        {"kind": "Node", "metadata": {"name": "gateway", **marks}},
        _object("Vpc", "ovn-cluster"),
        _object("ProviderNetwork", "wire", defaultInterface="eth1"),
        _object("Vlan", "wire", provider="wire"),
        _object("Subnet", "external", vlan="wire", cidrBlock="172.16.0.0/16"),
    ]
    for number in range(eips):
        vpc, inside, eip = f"vpc-{number // _EIPS_PER_VPC}", f"10.70.{number % _EIPS_PER_VPC}", f"eip-{number}"
        if number % _EIPS_PER_VPC == 0:
            found.append(_object("Vpc", vpc, enableExternal=True))
            found.append(_object("Subnet", f"{vpc}-net", vpc=vpc, cidrBlock="10.70.0.0/16"))
            found.append(_object("OvnEip", f"{vpc}-external", type="lrp"))
        found.append(_object("OvnEip", eip))
        found.append(_object("OvnFip", eip, ovnEip=eip, vpc=vpc, v4Ip=f"{inside}.11"))
        found.append(_object("OvnSnatRule", eip, ovnEip=eip, vpc=vpc, v4IpCidr=f"{inside}.0/24"))
        found += [_dnat(number, port) for port in range(1, _RULES_PER_EIP - 1)]
    return found


def measure_compile(eips: int) -> dict[str, float]:
    """Measure one size. The EIPs have no addresses at the start."""
    given = objects(eips)
    engine = Engine(World(FEATURES.indexes), FEATURES.units)
    reactor = Reactor(world=engine.world, engine=engine)
    gc.disable()  # as the controller does while it starts
    start = cpu()
    engine.world.put("Options", "", Options(vpc_source_routes=False))
    for obj in given:
        put(engine, obj)
    reactor.settle()
    reactor.allocator.decide()
    reactor.settle()
    whole, evaluations, steps = cpu() - start, engine.evaluations, []
    gc.freeze()
    gc.enable()
    statuses = (item for key in engine.desired.object_keys() for item in engine.desired.items(*key))
    ready = sum(item.kind != "OvnEip" and getattr(getattr(item, "value", None), "ready", False) for item in statuses)
    for port in range(100, 121):
        start = cpu()
        put(engine, _dnat(0, port))
        reactor.settle()
        steps.append(cpu() - start)
    return {
        "eips": eips,
        "ready_rules": ready,
        "compile_cpu_s": round(whole, 2),
        "next_ms": round(statistics.median(steps) * 1000, 2),
        "next_units": (engine.evaluations - evaluations) / len(steps),
    }


async def measure_failover(datapath: str) -> float:
    """Return the longest gap between the replies to a ping every 20 ms, while the active gateway node fails."""
    async with Lab(nodes=3, datapath=datapath) as lab:
        await lab.apply(_EXAMPLE)
        spec = '{"spec": {"nodeName": "node3"}}'
        await lab.kubectl("run", "client", "-n", "shop", "--image=x", f"--overrides={spec}")
        await lab.wait_pods("shop")
        await lab.kubectl("wait", "--for=condition=Ready", "ovn-snat-rule/shop")
        await asyncio.sleep(5)  # until the BFD sessions between the nodes are up
        chassis = await lab.sbctl(
            "--bare", "--columns=chassis", "find", "Port_Binding", "logical_port=cr-shop-external"
        )
        node = (await lab.sbctl("--bare", "--columns=name", "list", "Chassis", chassis.strip())).strip()
        command = ("ping", "-nD", "-i0.02", "-w15", lab.options.outside_addresses[0])
        ping = asyncio.create_task(lab.exec("client", *command, namespace="shop", check=False, timeout=30))
        await asyncio.sleep(3)
        await lab.node_exec("fabric", "sh", "-c", f"ip link set u-{node} down; ip link set x-{node} down")
        await lab.component(f"ovn-controller-{node}").kill(signal.SIGSTOP)
        times = [float(text) for text in re.findall(r"^\[([\d.]+)\] \d+ bytes", (await ping).stdout, re.MULTILINE)]
        await lab.component(f"ovn-controller-{node}").kill(signal.SIGCONT)
    if not times or times[-1] - times[0] < 14:
        raise SystemExit("the traffic did not flow from the start, or did not return")
    return max(after - before for before, after in pairwise(times))


def main() -> None:
    """Print one line for each measurement."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("what", choices=("compile", "failover"))
    parser.add_argument("--eips", default="1,100,1000", help="sizes for `compile`, comma separated")
    parser.add_argument("--runs", type=int, default=3, help="labs for `failover`")
    parser.add_argument("--datapath", choices=("userspace", "kernel"), default="userspace")
    arguments = parser.parse_args()
    if arguments.what == "compile":
        for size in map(int, arguments.eips.split(",")):
            print(measure_compile(size))
        return
    for _ in range(arguments.runs):
        print({"silence_s": round(asyncio.run(measure_failover(arguments.datapath)), 2)}, flush=True)


if __name__ == "__main__":
    main()
