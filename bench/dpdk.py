"""Packets a second between two vhost-user ports, through OVN's pipeline and through a plain bridge.

Run `VARIANT=dpdk tools/with-image-programs python -m bench.dpdk`. It needs two idle cores: one PMD thread of
ovs-vswitchd spins on one, and testpmd on the other. testpmd has a virtio port on each socket, and returns each packet
with source and destination swapped. So a fixed number of 64-byte UDP packets circulates, and the switch sets the rate.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import os
import re
import statistics
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, Final, NamedTuple

from ovnbridge_lab import Lab, dpdk

from bench import traffic

_ROOT: Final = Path(__file__).parents[1]
_LAB: Final = "bench-dpdk"
_NODE: Final = "node1"
_PORT: Final = 9000
_BURSTS: Final = 8
"""The bursts of 32 packets that testpmd sends from each port at its start."""
_WARM_UP_SECONDS: Final = 2.0


class _Pair(NamedTuple):
    """The sockets of a client and a server, and the headers of the client's packets."""

    sockets: tuple[Path, Path]
    client_mac: str
    server_mac: str
    source: str
    destination: str


class _Sample(NamedTuple):
    packets_per_second: float
    recirculations: float
    """For each received packet."""
    busy: float
    """The share of the PMD thread's cycles in which it had packets."""
    exact_matches: float
    """The share of the datapath's lookups that the exact match cache answered."""


async def _plain_bridge(lab: Lab) -> _Pair:
    """Create a learning bridge with two vhost-user ports, in the same ovs-vswitchd."""
    sockets = (lab.directory / "plain0.sock", lab.directory / "plain1.sock")
    await lab.vsctl(_NODE, "add-br", "br-plain", "--", "set", "Bridge", "br-plain", "datapath_type=netdev")
    for socket in sockets:
        settings = ("type=dpdkvhostuserclient", f"options:vhost-server-path={socket}")
        await lab.vsctl(_NODE, "add-port", "br-plain", socket.stem, "--", "set", "Interface", socket.stem, *settings)
    return _Pair(sockets, "02:00:00:00:00:01", "02:00:00:00:00:02", "10.0.0.1", "10.0.0.2")


async def _ovn_pair(lab: Lab, name: str, number: int, **spec: Any) -> _Pair:
    """Create a namespace with its own subnet, and the pods `client` and `server` with vhost-user interfaces."""
    await traffic.apply(lab, *dpdk.network(name, cidrBlock=f"10.50.{number}.0/24", **spec))
    await lab.kubectl("wait", "--for=condition=Ready", f"subnet/{name}")
    sockets = [await dpdk.add_pod(lab, dpdk.pod(pod, name, _NODE)) for pod in ("client", "server")]
    pods = {pod["metadata"]["name"]: pod["metadata"]["annotations"] for pod in await lab.wait_pods(name, timeout=120)}
    client, server = pods["client"], pods["server"]
    prefix = f"{dpdk.provider(name)}.kubernetes.io"
    return _Pair(
        sockets=(sockets[0] / dpdk.SOCKET, sockets[1] / dpdk.SOCKET),
        client_mac=client[f"{prefix}/mac_address"],
        server_mac=server[f"{prefix}/mac_address"],
        source=client[f"{prefix}/ip_address"],
        destination=server[f"{prefix}/ip_address"],
    )


async def _through_service(lab: Lab, name: str, pair: _Pair) -> _Pair:
    """Create a Service for the server, and return a pair whose client sends to its cluster IP.

    The frames keep the server's MAC address. A hop through the router would use up the TTL of circulating packets.
    """
    spec = {"selector": {"app": "server"}, "ports": [{"port": _PORT, "protocol": "UDP"}]}
    metadata = {"name": "server", "namespace": name}
    await traffic.apply(lab, {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})
    cluster_ip = await lab.kubectl("-n", name, "get", "service", "server", "-o", "jsonpath={.spec.clusterIP}")
    return pair._replace(destination=cluster_ip)


def _stateless_acls(cidr: str) -> list[dict[str, Any]]:
    rule = {"priority": 1000, "match": f"ip4.src == {cidr} && ip4.dst == {cidr}", "action": "allow-stateless"}
    return [{"direction": direction, **rule} for direction in ("from-lport", "to-lport")]


async def _isolate(lab: Lab, name: str) -> None:
    rule = {"from": [{"podSelector": {"matchLabels": {"app": "client"}}}]}
    await traffic.apply(lab, traffic.isolating_policy(name, rule))


@contextlib.asynccontextmanager
async def _circulating(pair: _Pair, core: int) -> AsyncIterator[None]:
    """Run testpmd on both sockets. Its second port also sends the client's headers at first, to the wrong side."""
    devices = []
    for number, (socket, mac) in enumerate(zip(pair.sockets, (pair.client_mac, pair.server_mac), strict=True)):
        socket.unlink(missing_ok=True)
        devices.append(f"--vdev=net_virtio_user{number},path={socket},server=1,queue_size=1024,mac={mac}")
    process = await asyncio.create_subprocess_exec(
        *("setpriv", "--pdeathsig=KILL", _ROOT / "tools/testpmd", "--no-huge", "-m512", "--no-pci", "--no-shconf"),
        *(f"--lcores=0@{core},1@{core}", "--no-telemetry", *devices, "--", "--interactive", "--total-num-mbufs=16384"),
        *("--forward-mode=5tswap", "--port-topology=loop", "--rxd=1024", "--txd=1024", "--txonly-multi-flow"),
        *(f"--eth-peer=0,{pair.server_mac}", f"--eth-peer=1,{pair.server_mac}"),
        *(f"--tx-ip={pair.source},{pair.destination}", f"--tx-udp={_PORT}"),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        try:
            await asyncio.wait_for(process.stdout.readuntil(b"testpmd>"), 120)
        except asyncio.IncompleteReadError as error:
            raise SystemExit(f"testpmd did not start: {error.partial.decode()}") from None
        await asyncio.sleep(_WARM_UP_SECONDS)  # ovs-vswitchd adds the new queues to its PMD thread
        process.stdin.write(f"start tx_first {_BURSTS}\n".encode())
        await asyncio.sleep(_WARM_UP_SECONDS)
        yield
    finally:
        if process.returncode is None:
            process.kill()  # testpmd can ignore SIGTERM
        await process.communicate()


async def _sample(lab: Lab, pair: _Pair, core: int, seconds: float) -> _Sample:
    # A connection to the Service would collide with the tracked ones that went directly to its backend.
    await lab.appctl(_NODE, "ovs-vswitchd", "dpctl/flush-conntrack")
    async with _circulating(pair, core):
        await lab.appctl(_NODE, "ovs-vswitchd", "dpif-netdev/pmd-stats-clear")
        await asyncio.sleep(seconds)
        text = await lab.appctl(_NODE, "ovs-vswitchd", "dpif-netdev/pmd-perf-show", "-nh")

    def number(pattern: str) -> float:
        match = re.search(pattern, text.partition("main thread")[0])
        if match is None:
            raise SystemExit(f"no packets circulate between {pair.source} and {pair.destination}:\n{text}")
        return float(match[1])

    packets = number(r"Rx packets: +([1-9]\d*)")
    return _Sample(
        packets_per_second=packets / number(r"Measurement duration: ([\d.]+)"),
        recirculations=number(r"Datapath passes: +(\d+)") / packets - 1,
        busy=number(r"busy iterations:.*\( *([\d.]+) %") / 100,
        exact_matches=number(r"EMC hits:.*\( *([\d.]+) %") / 100,
    )


async def _phase(lab: Lab, pairs: dict[str, _Pair], core: int, settings: argparse.Namespace) -> dict[str, Any]:
    """Measure each pair in turns. Each ratio compares it with the plain bridge in the same round."""
    await asyncio.sleep(_WARM_UP_SECONDS)
    await lab.nbctl("--wait=hv", "sync")
    samples: dict[str, list[_Sample]] = {name: [] for name in pairs}
    for _ in range(settings.rounds):
        for name, pair in pairs.items():
            samples[name].append(await _sample(lab, pair, core, settings.seconds))
    report = {}
    for name, series in samples.items():
        rounds = zip(series, samples["plain bridge"], strict=True)
        report[name] = {
            "million packets a second": [round(sample.packets_per_second / 1e6, 2) for sample in series],
            "ratio": [round(own.packets_per_second / plain.packets_per_second, 2) for own, plain in rounds],
            "recirculations": round(statistics.median(sample.recirculations for sample in series), 2),
            "PMD busy": round(statistics.median(sample.busy for sample in series), 2),
            "EMC hits": round(statistics.median(sample.exact_matches for sample in series), 2),
        }
    return report


async def _measure(settings: argparse.Namespace) -> dict[str, Any]:
    generator_core, pmd_core, *_ = sorted(os.sched_getaffinity(0))
    other_config = {"pmd-cpu-mask": hex(1 << pmd_core), **dict(text.split("=", 1) for text in settings.other_config)}
    lab = Lab(_LAB, nodes=1, chart_defaults=True, cni_args=dpdk.agent_flags(_LAB))
    async with lab, dpdk.dpdk_node(lab, _NODE, other_config):
        await lab.apply(_ROOT / "examples/multus-lab-crd.yaml")
        pairs = {"plain bridge": await _plain_bridge(lab)}
        pairs["enableLb: false"] = await _ovn_pair(lab, "no-services", 1, enableLb=False)
        pairs["default subnet"] = await _ovn_pair(lab, "services", 2)
        pairs["through a Service"] = await _through_service(lab, "services", pairs["default subnet"])
        without_policies = await _phase(lab, pairs, generator_core, settings)
        # The first ACL of a cluster brings those for the nodes, which turn on connection tracking in every subnet.
        pairs["allow-stateless"] = await _ovn_pair(lab, "stateless", 3, acls=_stateless_acls("10.50.3.0/24"))
        await _isolate(lab, "services")
        with_policy = await _phase(lab, pairs, generator_core, settings)
    return {"no policy in the cluster": without_policies, "a policy in the default subnet": with_policy}


def _main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3.0, help="the length of one sample")
    parser.add_argument("--other-config", action="append", default=[], metavar="KEY=VALUE", help="of Open vSwitch")
    print(json.dumps(asyncio.run(_measure(parser.parse_args())), indent=1))


if __name__ == "__main__":
    _main()
