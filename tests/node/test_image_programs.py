"""The container image's FRR and nft, which are newer than the host's.

The programs come from $OVNBRIDGE_LAB_ROOT, or from the directory that `make image` unpacks.
"""

from __future__ import annotations

import asyncio
import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from rig import eventually, inside, run

from ovnbridge.bgp.configuration import Bfd, NextHop, Settings
from ovnbridge.bgp.frr import PROGRAMS, Engine
from ovnbridge.engine import engine as units
from ovnbridge.engine.world import World
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kube import EndpointSlice, Service
from ovnbridge.node.compile import WITHOUT_KUBE_PROXY
from ovnbridge.node.compile.options import OPTIONS, NodeOptions
from ovnbridge.node.dataplane.nftables import Nftables
from ovnbridge.node.dataplane.reconciler import Reconciler

ADDRESSES = ("192.0.2.1", "198.51.100.1")
BUILT = Path(__file__).parents[2] / "build/image/amd64/debian"
IMAGE = Path(os.environ.get("OVNBRIDGE_LAB_ROOT") or BUILT)
LIBRARIES = IMAGE / "usr/lib/x86_64-linux-gnu"
pytestmark = [pytest.mark.slow, pytest.mark.skipif(not LIBRARIES.is_dir(), reason="needs `make image` on amd64")]


def of_image(program: str) -> list[str]:
    """Return the command that runs a program with the image's own libraries."""
    return [f"{LIBRARIES}/ld-linux-x86-64.so.2", "--library-path", f"{LIBRARIES}:{LIBRARIES}/frr", f"{IMAGE}{program}"]


@pytest.fixture
def frr() -> Iterator[Path]:
    """A directory of scripts that start the image's daemons. The user `frr` can enter it."""
    with tempfile.TemporaryDirectory() as name:
        os.chmod(name, 0o755)
        for daemon in ("zebra", "bfdd", "bgpd"):
            Path(name, daemon).write_text(f'#!/bin/sh\nexec {shlex.join(of_image(f"{PROGRAMS}/{daemon}"))} "$@"\n')
            Path(name, daemon).chmod(0o755)
        yield Path(name)


@pytest.fixture
def namespaces() -> Iterator[tuple[str, str]]:
    """Two namespaces, 192.0.2.1 and 198.51.100.1, that reach each other only by their default routes."""
    names = (f"obn-frr-{os.getpid()}-a", f"obn-frr-{os.getpid()}-b")
    try:
        for name in names:
            run("ip", "netns", "add", name)
        run("ip", "-n", names[0], *f"link add name wire type veth peer name wire netns {names[1]}".split())
        for name, own, other in zip(names, ADDRESSES, reversed(ADDRESSES)):
            for command in (
                "link set dev lo up",
                "link set dev wire up",
                f"address add {own}/24 dev wire",
                f"address add {own}00/24 dev wire",
                f"route add default via {other}00 dev wire onlink",
            ):
                run("ip", "-n", name, *command.split())
        yield names
    finally:
        for name in names:
            subprocess.run(["ip", "netns", "del", name], check=False)


@asynccontextmanager
async def speaking(namespace: str, side: int, bfd: Bfd | None, directory: Path, programs: str) -> AsyncIterator[Engine]:
    own, peer = ADDRESSES[side], ADDRESSES[1 - side]
    settings = Settings(
        local_as=65000 + side,
        neighbour_as=65001 - side,
        neighbours=(peer,),
        router_id=own,
        multihop=2,
        passive=bool(side),
        bfd=bfd,
    )
    engine = Engine(settings, directory / namespace, programs)
    task = asyncio.create_task(
        engine.run(lambda: frozenset({f"10.0.0.{side}/32"}), lambda: {peer: NextHop(own)}, asyncio.Event())
    )
    try:
        with inside(namespace):
            await eventually(lambda: engine.up or task.done(), 30)
        assert not task.done(), task.exception()
        yield engine
    finally:
        task.cancel()
        await asyncio.wait([task])


@pytest.mark.parametrize("bfd", [None, Bfd(100, 100)], ids=["plain", "bfd"])
async def test_the_speaker_announces_with_the_frr_of_the_image(
    frr: Path, namespaces: tuple[str, str], bfd: Bfd | None
) -> None:
    async with (
        speaking(namespaces[1], 1, Bfd(100, 100), frr, PROGRAMS) as router,
        speaking(namespaces[0], 0, bfd, frr, str(frr)) as speaker,
    ):
        for _ in range(100):
            session = (await router.sessions())[ADDRESSES[0]]
            accepted = session["addressFamilyInfo"]["ipv4Unicast"]["acceptedPrefixCounter"]
            sessions = [peer["status"] for peer in await speaker.bfd_peers()]
            if accepted and sessions == ["up"] * bool(bfd):
                break
            await asyncio.sleep(0.2)
        else:
            pytest.fail(f"{accepted=} {sessions=} {await speaker.sessions()}")


@pytest.mark.parametrize("affinity", ["None", "ClientIP"])
async def test_the_nft_of_the_host_reads_the_rules_of_services(
    namespaces: tuple[str, str], tmp_path: Path, affinity: str
) -> None:
    """Debian 12's nft 1.0.6 crashes on some set data that later versions write."""
    meta = {"name": "web", "namespace": "a", "labels": {"kubernetes.io/service-name": "web"}}
    ports = [{"port": 80, "nodePort": 30080, "protocol": "TCP"}]
    spec = {"type": "NodePort", "clusterIPs": ["10.96.0.9"], "ports": ports, "sessionAffinity": affinity}
    endpoints = [{"addresses": [f"10.16.0.{n}"], "conditions": {"ready": True}} for n in (2, 3, 4)]
    found = {"metadata": meta, "addressType": "IPv4", "ports": ports, "endpoints": endpoints}
    world = World(WITHOUT_KUBE_PROXY.indexes)
    engine = units.Engine(world, WITHOUT_KUBE_PROXY.units)
    world.put(OPTIONS, "", NodeOptions(node_name="n1"))
    world.put("Service", "a/web", convert({"metadata": meta, "spec": spec}, Service))
    world.put("EndpointSlice", "a/web", convert(found, EndpointSlice))
    engine.settle()
    (tmp_path / "nft").write_text(f'#!/bin/sh\nexec {shlex.join(of_image("/usr/sbin/nft"))} "$@"\n')
    (tmp_path / "nft").chmod(0o755)
    reconciler = Reconciler(Nftables(program=str(tmp_path / "nft")), engine.desired, lambda table, row: True)
    with inside(namespaces[0]):
        task = asyncio.create_task(reconciler.run())
        reconciler.touch(engine.desired.take_touched().rows)
        await asyncio.wait_for(reconciler.settled.wait(), 10)
        task.cancel()
        assert not reconciler.problems
        listed = run("nft", "list", "ruleset")
    assert all(f"10.16.0.{n}:80" in listed for n in (2, 3, 4))


@pytest.mark.timeout(600)
def test_the_speaker_tests_pass_with_the_frr_of_the_image(frr: Path) -> None:
    """They cover dynamic neighbours with BFD, both address families on one session, and graceful restart."""
    root = Path(__file__).parents[2]
    command = [sys.executable, "-m", "pytest", "-q", "--tb=short", "tests/cluster/test_speaker.py"]
    environment = os.environ | {"OVNBRIDGE_TEST_FRR_DIR": str(frr)}
    done = subprocess.run(command, cwd=root, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout


def test_the_image_has_curl() -> None:
    """Scripts written for Kube-OVN run it in the pods of the installation."""
    done = subprocess.run([*of_image("/usr/bin/curl"), "--version"], capture_output=True, text=True, check=False)
    assert done.stdout.startswith("curl "), done.stderr
