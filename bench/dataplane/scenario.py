"""`python -m bench dataplane`: each path against a bare Geneve link, with and without the tenants' limits."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import statistics
from collections.abc import AsyncIterator, Iterator, Mapping
from pathlib import Path as File
from typing import Final

from ovnbridge_lab import Lab, kube_proxy
from ovnbridge_lab.dataplane import counts
from ovnbridge_lab.dataplane.paths import Path
from ovnbridge_lab.dataplane.places import BareLink, bare_geneve
from ovnbridge_lab.dataplane.ring import Ring
from ovnbridge_lab.dataplane.site import CLUSTER_IPS, DUAL_STACK, Site

from bench.dataplane import costs, neighbours
from bench.processes import BenchError
from bench.report import Measurement
from bench.settings import Settings

_PODS: Final = "pods_two_nodes"
_POD_TARGETS: Final = {"stream": 1.5, "rr": 1.4, "crr": 1.5}
_OTHER_TARGETS: Final = {"stream": 1.9, "rr": 1.9, "crr": 2.0}
_WITH_PROXY: Final = ("node_port_local", "node_port_remote", "tenant_shared_service")
"""The paths on which kube-proxy translates."""
_NO_LIMITS: Final = {"connections": 0, "sourcePorts": 0, "controlPackets": 0, "upcalls": 0}
_BARE: Final = "bare"
_BARE_IPV6: Final = "bare_ipv6"


async def run(settings: Settings, _: File) -> list[Measurement]:
    """Measure in a lab without kube-proxy, and then in one with it."""
    if os.environ.get("OVNBRIDGE_LAB_DATAPATH") != "kernel":
        raise BenchError("this scenario needs the kernel datapath: run `make bench-dataplane`")
    rounds = 3 if settings.small else 7
    with contextlib.closing(Ring()) as ring, bare_geneve() as bare:
        async with _site() as site:
            found = [one async for one in _counts(ring, site, bare)]
            found += _with_targets(_ratios(ring, bare, site.paths(), rounds))
            found += await _cost_of_limits(ring, bare, site, rounds)
            if not settings.small:
                found += [one async for one in neighbours.measure(site, ring)]
            found += await _without_filters(ring, bare, site, rounds)
        if not settings.small:
            found += await _with_kube_proxy(ring, bare, rounds)
    return found


async def _without_filters(ring: Ring, bare: BareLink, site: Site, rounds: int) -> list[Measurement]:
    """Measure what remains if the hosts only translate and route. The lab is of no use afterwards."""
    for node in site.lab.node_names:
        await site.lab.component(f"cni-{node}").kill()
        listed = json.loads(site[node].shell("nft -j list chains inet"))["nftables"]
        names = (one["chain"]["name"] for one in listed if one.get("chain", {}).get("type") in ("filter", "route"))
        unneeded = (name for name in names if not name.startswith("tunnel-"))
        deletions = "; ".join(f"delete chain inet ovnbridge {name}" for name in unneeded)
        site[node].shell(f"nft '{deletions}'")
    paths = {name: site.paths()[name] for name in (_PODS, "node_port_remote")}
    ratios = _ratios(ring, bare, paths, rounds)
    return [_ratio(f"unfiltered_{name}_{kind}", value) for (name, kind), value in ratios.items()]


async def _with_kube_proxy(ring: Ring, bare: BareLink, rounds: int) -> list[Measurement]:
    async with _site(kube_proxy.AGENT_FLAG) as site, kube_proxy.running(site.lab, "nftables", DUAL_STACK.pods):
        paths = {f"kube_proxy_{name}": site.paths()[name] for name in _WITH_PROXY}
        async with asyncio.timeout(120):
            for node in site.lab.node_names:
                while CLUSTER_IPS["plain/shared"] not in site[node].shell("nft list table ip kube-proxy || :"):
                    await asyncio.sleep(1)
        ratios = _ratios(ring, bare, paths, rounds)
    return [_ratio(f"{name}_{kind}", value) for (name, kind), value in ratios.items()]


@contextlib.asynccontextmanager
async def _site(*agent_flags: str) -> AsyncIterator[Site]:
    async with Lab(nodes=2, chart_defaults=True, supervisors=False, network=DUAL_STACK, cni_args=agent_flags) as lab:
        site = Site(lab)
        await site.fill()
        async with asyncio.timeout(120):
            for node in lab.node_names:
                while len((await site.tunnel_settings(node)).get("on", ())) < 2:
                    await asyncio.sleep(1)
        yield site


def _bare_paths(bare: BareLink) -> dict[str, Path]:
    return {
        _BARE: Path(_BARE, bare.first, bare.second, bare.address, 7000),
        _BARE_IPV6: Path(_BARE_IPV6, bare.first, bare.second, bare.ipv6_address, 7001),
    }


def _ratios(ring: Ring, bare: BareLink, paths: Mapping[str, Path], rounds: int) -> costs.Ratios:
    references = {name: _BARE_IPV6 if ":" in path.address else _BARE for name, path in paths.items()}
    named = [path._replace(name=name) for name, path in {**_bare_paths(bare), **paths}.items()]
    with costs.operations(named) as opened:
        return costs.medians([costs.one_round(ring, opened, references) for _ in range(rounds)])


def _ratio(name: str, value: float, most: float | None = None) -> Measurement:
    return Measurement(name=f"dataplane_{name}", value=round(value, 2), unit="ratio", most=most)


def _with_targets(ratios: costs.Ratios) -> Iterator[Measurement]:
    for (name, kind), value in sorted(ratios.items(), key=lambda item: item[0][0]):
        yield _ratio(f"{name}_{kind}", value, _POD_TARGETS.get(kind) if name == _PODS else None)
    for kind, target in _OTHER_TARGETS.items():
        others = (value for key, value in ratios.items() if key[1] == kind and key[0] != _PODS)
        yield _ratio(f"worst_{kind}", max(others), target)


async def _counts(ring: Ring, site: Site, bare: BareLink) -> AsyncIterator[Measurement]:
    with _bare_paths(bare)[_BARE].opened() as opened:
        floor = counts.packets_for_a_gib(ring, opened, bare.first)
    with site.paths()[_PODS].opened() as opened:
        yield _ratio("underlay_packets", counts.packets_for_a_gib(ring, opened, site["node1"]) / floor, 2)
        entries = counts.entries_of_a_connection(ring, opened, [site["node1"], site["node2"]])
        yield Measurement(name="dataplane_conntrack_entries", value=entries, most=2)


async def _cost_of_limits(ring: Ring, bare: BareLink, site: Site, rounds: int) -> list[Measurement]:
    """Turn the limits off and on in turns. One path's figure is as noisy as the cost, so the mean has the target."""
    paths = {name: path for name, path in site.paths().items() if "tenant" in name}
    quotients = []
    for _ in range(rounds):
        await site.set_limits(**_NO_LIMITS)
        without = _ratios(ring, bare, paths, 1)
        await site.set_limits()
        quotients.append({key: value / without[key] for key, value in _ratios(ring, bare, paths, 1).items()})
    by_path = costs.medians(quotients)
    means = {kind: statistics.mean(by_path[name, kind] for name in paths) for kind in costs.KINDS}
    return [_ratio(f"limits_{kind}", value, 1.05) for kind, value in means.items()]
