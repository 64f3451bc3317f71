"""Our nftables table on the real kernel: what units want is what nft lists, and what others change comes back."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Iterator
from contextlib import suppress

import pytest
from rig import eventually, inside, run

from ovnbridge.engine.desired import DesiredStore, UnitKey
from ovnbridge.engine.items import Item
from ovnbridge.node.compile.rows import chain, disjoint, element, entry, member, nft_map, nft_set
from ovnbridge.node.dataplane.nftables import Nftables
from ovnbridge.node.dataplane.reconciler import Reconciler

pytestmark = pytest.mark.root

HTTP, DNS = element("10.96.0.1", "tcp", 80), element("10.96.0.10", "udp", 53)
CONTAINERS = ("chain", "map", "set")
LOOKUP = "ip daddr . meta l4proto . th dport vmap @services"
SERVICES = nft_map("services", "typeof ip daddr . meta l4proto . th dport : verdict;")
PODS = nft_set("pods", "typeof ip saddr; flags interval;")
WANTED: tuple[Item, ...] = (
    chain("outgoing", ["ip saddr @pods ip daddr != @pods masquerade fully-random"], hook="nat postrouting 95"),
    chain(
        "incoming", ['ip daddr . meta l4proto . th dport vmap @services comment "services"'], hook="nat prerouting -105"
    ),
    chain("service-web", ["meta l4proto tcp dnat ip to 10.16.0.2:8080"]),
    chain("service-dns", []),
    PODS,
    *(member("pods", cidr) for cidr in disjoint(["10.16.0.0/16", "10.17.0.7/32", "10.16.4.0/24"])),
    SERVICES,
    entry("services", HTTP, "goto service-web"),
    entry("services", DNS, "goto service-dns"),
    nft_set("clients", "typeof ip saddr; flags dynamic,timeout; timeout 3h; size 1024;"),
    nft_map("marks", "typeof ip saddr : meta mark;"),
    entry("marks", "10.0.0.1", "16384"),
    nft_set("six", "typeof ip6 saddr; flags interval;"),
    member("six", element("FD00:0::/64")),
)


@pytest.fixture
def namespace() -> Iterator[str]:
    """A network namespace of its own, which the test is in."""
    name = f"obn-nft-{os.getpid()}"
    with suppress(AssertionError):
        run("ip", "netns", "del", name)
    run("ip", "netns", "add", name)
    try:
        with inside(name):
            yield name
    finally:
        run("ip", "netns", "del", name)


class Kept:
    """A reconciler of nftables with what one unit wants."""

    def __init__(self) -> None:
        self.desired = DesiredStore()
        self.nftables = Nftables()
        self.reconciler = Reconciler(self.nftables, self.desired, lambda table, row: True)

    async def want(self, *items: Item) -> None:
        """The unit yields these items, and the kernel has them."""
        self.desired.set(UnitKey("unit", ""), items)
        self.reconciler.touch(self.desired.take_touched().rows)
        await asyncio.wait_for(self.reconciler.settled.wait(), 10)

    async def __aenter__(self) -> Kept:
        self._task = asyncio.create_task(self.reconciler.run())
        return self

    async def __aexit__(self, *_: object) -> None:
        self._task.cancel()
        await asyncio.wait([self._task])


def listed(kind: str, name: str) -> str:
    """What nft shows of a thing, in one line."""
    return " ".join(run("nft", "list", kind, "inet", "ovnbridge", name).split())


async def test_what_is_wanted_is_there(namespace: str) -> None:
    async with Kept() as kept:
        await kept.want(*WANTED)
        assert not kept.reconciler.problems
        assert "elements = { 10.16.0.0/16, 10.17.0.7 }" in listed("set", "pods")
        assert "10.96.0.1 . tcp . 80 : goto service-web" in listed("map", "services")
        assert "type nat hook postrouting priority srcnat - 5; policy accept; ip saddr @pods" in listed(
            "chain", "outgoing"
        )
        before = kept.nftables.transactions
        await kept.want(*(item for item in WANTED if item != entry("services", DNS, "goto service-dns")))
        assert (kept.nftables.transactions, DNS in listed("map", "services")) == (before + 1, False)
        await kept.want(*(item for item in WANTED if getattr(item, "key", "") in ("pods", "outgoing")))
        left = json.loads(run("nft", "-j", "list", "table", "inet", "ovnbridge"))["nftables"]
        things = {(kind, thing["name"]) for found in left for kind, thing in found.items() if kind in CONTAINERS}
        assert things == {("chain", "outgoing"), ("set", "pods")}
    async with Kept() as again:
        await again.want(*(item for item in WANTED if getattr(item, "key", "") in ("pods", "outgoing")))
        assert again.nftables.transactions == 0, "another agent finds everything as it is to be"


async def test_a_changed_definition_and_a_bad_row(namespace: str) -> None:
    async with Kept() as kept:
        await kept.want(*WANTED)
        ports = nft_map("services", "typeof ip daddr . th dport : verdict;")
        other = tuple(item for item in WANTED if getattr(item, "key", "") not in ("services", "incoming"))
        await kept.want(*other, ports, entry("services", element("10.96.0.1", 80), "goto service-web"))
        assert "10.96.0.1 . 80 : goto service-web" in listed("map", "services")
        assert "10.17.0.7" in listed("set", "pods")
        kept.desired.set(UnitKey("bad", ""), (chain("bad", ["no such thing"]), chain("good", ["accept"])))
        kept.reconciler.touch(kept.desired.take_touched().rows)
        await eventually(lambda: kept.reconciler.problems, what="a refusal")
        assert list(kept.reconciler.problems) == [("NftChain", "bad")]
        assert "accept" in listed("chain", "good"), "what is right is written"


async def test_a_chain_gets_another_priority_and_clients_keep_their_affinity(namespace):
    async with Kept() as kept:
        await kept.want(*WANTED, chain("early", ["ip saddr @pods accept"], hook="filter prerouting -300"))
        run("nft", "add", "element", "inet", "ovnbridge", "clients", "{ 192.0.2.1 }")
        await kept.want(*WANTED, chain("early", ["ip saddr @pods accept"], hook="filter prerouting -350"))
        assert "priority -350; policy accept; ip saddr @pods accept" in listed("chain", "early")
        assert "192.0.2.1" in listed("set", "clients")


async def test_repairs_back_off_when_another_process_keeps_undoing_them(
    namespace: str, caplog: pytest.LogCaptureFixture
) -> None:
    """Another process empties a set whenever it is filled: after some repetitions the agent backs off."""
    async with Kept() as kept:
        await kept.want(*WANTED)
        before = kept.nftables.transactions
        while "keeps reverting" not in caplog.text:
            assert kept.nftables.transactions < before + 40
            run("nft", "flush", "set", "inet", "ovnbridge", "pods")
            kept.reconciler.look()
            await asyncio.wait({asyncio.ensure_future(kept.reconciler.settled.wait())}, timeout=0.5)
        await asyncio.wait_for(kept.reconciler.settled.wait(), 10)
        assert "10.17.0.7" in listed("set", "pods")
