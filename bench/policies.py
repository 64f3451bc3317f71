"""Measures the CPU time and rows of policies, and the cost of one more pod: `python -m bench.policies [pods]`.

The cluster is in memory, with 10,000 pods in 100 namespaces and 1,000 policies. Every fifth policy selects all pods of
its namespace and admits all namespaces of a team. The others select one of ten applications. Nothing is written.
"""

from __future__ import annotations

import sys
import time
from collections import Counter

import msgspec

from ovnbridge.compile.options import Options
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.features import FEATURES
from ovnbridge.model.crd.address import IP, IPSpec
from ovnbridge.model.crd.subnet import Subnet, SubnetSpec
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Namespace, NetworkPolicy, Pod, PodSpec
from ovnbridge.model.meta import ObjectMeta

SPACES = 100
_READY = {"ovn.kubernetes.io/allocated": "true", "ovn.kubernetes.io/routed": "true"}


def put_pod(world: World, number: int) -> None:
    """Add a pod that has its address."""
    space, name = f"s{number % SPACES}", f"p{number}"
    labels = {"app": f"a{number // SPACES % 10}", "tier": "x" if number % 3 else "y"}
    meta = ObjectMeta(name=name, namespace=space, labels=labels, annotations=_READY)
    world.put("Pod", meta.key, Pod(metadata=meta, spec=PodSpec(node_name=f"n{number % 50}")))
    address = f"10.{16 + number // 65536}.{number // 256 % 256}.{number % 256}"
    spec = IPSpec(
        subnet="ovn-default",
        pod_name=name,
        namespace=space,
        ip_address=address,
        v4_ip_address=address,
        mac_address=f"02:00:00:{number >> 16:02x}:{number >> 8 & 255:02x}:{number & 255:02x}",
    )
    world.put("IP", f"{name}.{space}", IP(metadata=ObjectMeta(name=f"{name}.{space}", finalizers=("x",)), spec=spec))


def put_policy(world: World, number: int, spec: dict[str, object]) -> None:
    """Add a policy to one of the namespaces."""
    meta = {"name": f"q{number}", "namespace": f"s{number % SPACES}"}
    policy = msgspec.convert({"metadata": meta, "spec": spec}, NetworkPolicy)
    world.put("NetworkPolicy", policy.metadata.key, policy)


def usual(number: int) -> dict[str, object]:
    """Return a typical policy spec. Two of a namespace's ten policies select all its pods."""
    number //= SPACES
    if number % 5 == 0:
        peers: list[object] = [{"namespaceSelector": {"matchLabels": {"team": f"t{number % 10}"}}}]
        return {"podSelector": {}, "ingress": [{"from": peers}]}
    peers = [{"podSelector": {"matchLabels": {"app": f"a{(number + 1) % 10}"}}}]
    ports = [{"port": 80}, {"port": 443}]
    return {"podSelector": {"matchLabels": {"app": f"a{number % 10}"}}, "ingress": [{"from": peers, "ports": ports}]}


def cluster(pods: int, policies: int) -> Engine:
    """Return an engine with a cluster that is not compiled yet."""
    world = World(FEATURES.indexes)
    world.put("Options", "", Options())
    world.put("Vpc", "ovn-cluster", Vpc(metadata=ObjectMeta(name="ovn-cluster")))
    spec = SubnetSpec(cidr_block="10.16.0.0/12", gateway="10.31.255.254", vpc="ovn-cluster", provider="ovn")
    world.put("Subnet", "ovn-default", Subnet(metadata=ObjectMeta(name="ovn-default"), spec=spec))
    for number in range(SPACES):
        meta = ObjectMeta(name=f"s{number}", labels={"team": f"t{number % 10}"})
        world.put("Namespace", meta.name, Namespace(metadata=meta))
    for number in range(pods):
        put_pod(world, number)
    for number in range(policies):
        put_policy(world, number, usual(number))
    return Engine(world, FEATURES.units)


def settled(engine: Engine) -> float:
    """Settle the engine, and return the CPU seconds."""
    began = time.process_time()
    engine.settle()
    return time.process_time() - began


def rows(engine: Engine) -> str:
    """Describe the number of desired policy rows, by table."""
    found = Counter(table for table, _ in engine.desired.row_keys() if table in ("ACL", "Address_Set", "Port_Group"))
    return ", ".join(f"{count} {table}" for table, count in sorted(found.items()))


def main(pods: int = 10_000) -> None:
    """Print one line for each measurement."""
    for policies in (0, 10, 1000):
        engine = cluster(pods, policies)
        print(f"{pods} pods, {policies} policies: {settled(engine):.2f} s of CPU; {rows(engine)}")
        spent, looked = 0.0, engine.evaluations
        for number in range(pods, pods + 200):
            put_pod(engine.world, number)
            spent += settled(engine)
        print(f"  one more pod: {spent * 5:.2f} ms, {(engine.evaluations - looked) / 200:.1f} evaluations")
    nets = [f"172.{n >> 8}.{n & 255}" for n in range(5000)]
    blocks = [{"ipBlock": {"cidr": f"{net}.0/24", "except": [f"{net}.9/32"]}} for net in nets]
    put_policy(engine.world, 5000, {"podSelector": {}, "ingress": [{"from": blocks}]})
    print(f"5,000 ipBlocks with except: {settled(engine) * 1000:.0f} ms; {rows(engine)}")
    peers = [{"podSelector": {"matchLabels": {"app": f"b{n}"}}} for n in range(500)]
    put_policy(engine.world, 5001, {"podSelector": {}, "ingress": [{"from": peers}]})
    print(f"500 peers: {settled(engine) * 1000:.0f} ms; {rows(engine)}")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
