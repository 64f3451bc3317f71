"""The network namespace of an egress gateway's pod, with real packets."""

from __future__ import annotations

import asyncio
import socket
from contextlib import ExitStack

import pytest
from gateway_net import LOST, V4, V6, Net, both, echoes
from msgspec.structs import replace
from rig import inside

from ovnbridge.gateway.common import uplink
from ovnbridge.gateway.egress import pod
from ovnbridge.model.egress_plan import Plan, Side, encode

pytestmark = pytest.mark.root

PLAN = Plan(
    internal=Side(addresses=("10.0.1.254", "fd01::254"), cidrs=(V4.cidr, V6.cidr), gateways=(V4.a, V6.a)),
    external=Side(addresses=(V4.own, V6.own), cidrs=("198.51.100.0/24", "2001:db8::/64"), gateways=(V4.far, V6.far)),
)


@pytest.fixture
def net():
    with ExitStack() as stack:
        yield Net(stack)


@pytest.fixture
def prepare(net, tmp_path):
    """Return a function that runs the pod's init container with a changed plan."""

    def run(**changes):
        path = tmp_path / "plan.json"
        path.write_text(encode(replace(PLAN, **changes)))
        with inside(net.pod.name):
            asyncio.run(pod.prepare(pod.PlanFile(path)))

    return run


@both
def test_only_routed_sources_keep_their_address_and_can_be_reached(net, prepare, f):
    prepare(routed=(f.b,))
    assert net.ask(f.a, f.remote) == (f.own, f.remote)
    assert net.ask(f.b, f.remote) == (f.b, f.remote)
    assert net.ask(f.remote, f.b) == (f.remote, f.b)
    assert net.fails(f.remote, f.a)


@both
def test_only_the_router_can_send_through_the_gateway(net, prepare, f):
    prepare(router_mac=net.inside(net.vpc, "cat", "/sys/class/net/eth0/address").strip())
    with net.connection(f.a, f.remote) as client:
        assert client.recv(200)
        prepare()
        assert echoes(client)
        prepare(router_mac="02:00:00:00:00:01")
        assert not echoes(client, LOST)


@both
@pytest.mark.parametrize("routed", [(), (V4.cidr, V6.cidr)], ids=["snat", "routed"])
@pytest.mark.parametrize("side", ["inner", "outer"])
def test_a_sender_learns_a_smaller_mtu_behind_the_gateway(net, prepare, f, routed, side):
    net.set_mtu(side, 1400)
    prepare(routed=routed)
    assert net.full_size_datagram(f, inbound=side == "inner") == 1450


@both
def test_the_metrics_port_is_closed_to_the_external_network(net, prepare, f):
    prepare()
    with inside(net.pod.name), socket.create_server(("", 10666), family=f.socket_family):
        with net.connection(f.a, "10.0.1.254" if f is V4 else "fd01::254", 10666):
            pass
        with pytest.raises(TimeoutError), net.connection(f.far, f.own, 10666, LOST):
            pass


@both
@pytest.mark.parametrize(
    ("gateway", "works"), [("answers", True), ("filters ICMP", True), ("is absent", False), ("is optional", True)]
)
def test_an_uplink_that_never_worked_counts_as_lost(net, monkeypatch, f, gateway, works):
    monkeypatch.setattr(uplink, "_INTERVAL_SECONDS", 0.05)
    if gateway == "filters ICMP":
        rule = "icmp type echo-request drop; icmpv6 type echo-request drop"
        net.inside(net.outside, "nft", f"table inet t {{ chain c {{ type filter hook input priority 0; {rule}; }}; }}")
    side = Side(addresses=(f.own,), cidrs=(), gateways=(f.eip if gateway.startswith("is ") else f.far,))

    async def fourth_report():
        reports = asyncio.Queue()
        watching = asyncio.create_task(uplink.watch(side, reports.put_nowait, optional=gateway == "is optional"))
        for _ in range(3):
            await reports.get()
        report = await reports.get()
        watching.cancel()
        return report

    with inside(net.pod.name):
        assert asyncio.run(fourth_report()) == works
