"""The gateway port of a VPC with `enableBfd` ends on a chassis that reaches the gateway, from every state.

`Ovn` simulates ovn-northd and ovn-controller. As they do, it writes a session's status only when the state of the
chassis that has the port changes.
"""

from __future__ import annotations

import itertools
from types import SimpleNamespace

import pytest

from ovnbridge.controller.status_writers import publish_writable_sessions
from tests.support.cluster import node, vpc
from tests.support.scenarios.nat import GATEWAY, ready, tenant

PORT = "blue-external"
CHASSIS = ("c1", "c2", "c3")
RETRY_SECONDS = 3
TICK = 0.5
NODE3 = node("n-3", "192.168.0.13", labels={GATEWAY: "true"}, chassis="c3")


class Ovn:
    def __init__(self, nodes=(NODE3,)):
        self.cluster = tenant(*nodes, vpc("blue", enableExternal=True, enableBfd=True))
        self.alive = set(CHASSIS)
        self.with_uplink = set(CHASSIS)
        self.host = ""
        self.is_up = False
        self.delays_up = False
        """Whether ovn-controller writes `up` only after an update of SB, as it does for 5 s after its last write."""
        self.wakeups = []
        self.cluster.state.session_timers.on_wakeup(self.wakeups.append)

    def rows(self, table):
        return self.cluster.database.content[table].values()

    def order(self):
        return [row["chassis_name"] for row in sorted(self.rows("Gateway_Chassis"), key=lambda row: -row["priority"])]

    @property
    def status(self):
        (session,) = self.rows("BFD")
        return session["status"]

    def write(self, table, name, **columns):
        def update(content):
            for row in content[table].values():
                if row.get("name", name) == name:
                    row.update(columns)

        self.cluster.database.edit(update)
        self.cluster.run()

    def tick(self):
        host = next((name for name in self.order() if name in self.alive), "")
        if host != self.host:
            self.host, self.is_up = host, False
            self.write("Logical_Router_Port", PORT, status={"hosting-chassis": host} if host else {})
        if not any(route["bfd"] for route in self.rows("Logical_Router_Static_Route")):
            self.is_up = False
            self.write("BFD", PORT, status="admin_down")
        elif self.status in (None, "admin_down"):
            self.write("BFD", PORT, status="down")
        elif self.is_up and self.host not in self.with_uplink:
            self.is_up = False
            self.write("BFD", PORT, status="down")
        elif not self.is_up and self.host in self.with_uplink and (self.wakeups or not self.delays_up):
            self.is_up = True
            self.write("BFD", PORT, status="up")
        self.wakeups.clear()
        self.cluster.pass_time(TICK).run()

    def uses_gateway(self):
        routes = [row for row in self.rows("Logical_Router_Static_Route") if row["ip_prefix"] == "0.0.0.0/0"]
        return any(not row["bfd"] or self.status == "up" for row in routes if row["nexthop"] == "172.16.0.1")

    def forwards(self):
        return self.host in self.with_uplink and self.uses_gateway()

    def run(self, seconds):
        """Return whether egress works, at each tick."""
        history = []
        for _ in range(int(seconds / TICK)):
            self.tick()
            history.append(self.forwards())
        return history

    def settles(self):
        self.run(4 * RETRY_SECONDS)
        order = self.order()
        return all(self.run(2 * RETRY_SECONDS)) and self.status == "up" and self.order() == order


@pytest.mark.parametrize("working", CHASSIS)
def test_chassis_that_never_reach_the_gateway_are_left(working):
    ovn = Ovn()
    ovn.with_uplink = {working}
    assert ovn.settles()
    assert ovn.host == working


@pytest.mark.parametrize(("first", "second"), list(itertools.permutations(CHASSIS, 2)))
def test_the_port_follows_the_only_working_chassis(first, second):
    ovn = Ovn()
    for working in (first, second):
        ovn.with_uplink = {working}
        assert ovn.settles()


def test_the_port_stays_on_a_working_chassis_whose_status_is_delayed():
    ovn = Ovn()
    assert ovn.settles()
    ovn.delays_up = True
    standby = ovn.order()[1]
    ovn.with_uplink = {standby}
    assert ovn.run(RETRY_SECONDS)[-1]
    assert ovn.settles()
    assert ovn.host == standby


def test_a_session_that_is_up_gets_no_wakeups():
    ovn = Ovn()
    assert ovn.settles()
    wakeups = []
    ovn.cluster.state.session_timers.on_wakeup(wakeups.append)
    ovn.run(2 * RETRY_SECONDS)
    assert not wakeups


def test_a_pause_of_the_gateway_does_not_leave_the_port_on_a_chassis_without_uplink():
    ovn = Ovn()
    ovn.with_uplink = {ovn.order()[1]}
    assert ovn.settles()
    working, ovn.with_uplink = ovn.with_uplink, set()
    ovn.run(2)
    ovn.with_uplink = working
    assert ovn.settles()


def test_a_status_that_a_dead_chassis_left_up_is_not_believed():
    ovn = Ovn()
    assert ovn.settles()
    first, _, third = ovn.order()
    ovn.alive.remove(first)
    ovn.with_uplink = {third}
    assert ovn.settles()


def test_egress_returns_as_soon_as_the_port_has_left_a_standby_without_uplink():
    ovn = Ovn()
    assert ovn.settles()
    first, _, third = ovn.order()
    ovn.alive.remove(first)
    ovn.with_uplink = {third}
    for _ in range(int(3 * RETRY_SECONDS / TICK)):
        ovn.tick()
        if ovn.host == third:
            break
    assert ovn.forwards()
    assert all(ovn.run(2 * RETRY_SECONDS))


@pytest.mark.parametrize("others_live", [True, False])
def test_a_status_that_another_chassis_left_down_is_reset(others_live):
    ovn = Ovn()
    assert ovn.settles()
    ovn.with_uplink = {ovn.host}
    ovn.alive = ovn.alive if others_live else {ovn.host}
    ovn.write("BFD", PORT, status="down")
    assert ovn.settles()


@pytest.fixture(params=["default route", "static route"])
def one_chassis(request):
    """A VPC with one gateway node, whose session is up."""
    ovn = Ovn(nodes=[node("n-2", "192.168.0.12", chassis="c2")])
    assert ovn.settles()
    assert ovn.order() == ["c1"]
    if request.param == "static route":
        (session,) = ovn.cluster.database.content["BFD"]
        route = {"cidr": "0.0.0.0/0", "nextHopIP": "172.16.0.1", "bfdId": session}
        ovn.cluster.apply(vpc("blue", enableExternal=True, enableBfd=True, staticRoutes=[route]))
        assert ovn.settles()
    return ovn


def test_the_only_chassis_recovers_when_sb_rejects_its_status(one_chassis):
    one_chassis.write("BFD", PORT, status="down")
    assert one_chassis.settles()


def test_the_only_chassis_recovers_when_sb_rejects_its_status_after_an_outage(one_chassis):
    one_chassis.with_uplink = set()
    one_chassis.run(20 * RETRY_SECONDS)
    one_chassis.with_uplink = {"c1"}
    one_chassis.is_up = True  # without a write
    one_chassis.run(4 * RETRY_SECONDS)
    assert one_chassis.settles()


def test_the_only_chassis_sends_nothing_to_a_dead_gateway(one_chassis):
    one_chassis.with_uplink = set()
    for _ in range(int(20 * RETRY_SECONDS / TICK)):
        one_chassis.tick()
        assert not one_chassis.uses_gateway()
        assert not ready(one_chassis.cluster, "Vpc", "blue", "ExternalGateway")[0]


def test_the_check_after_a_move_interrupts_nothing():
    ovn = Ovn()
    assert ovn.settles()
    ovn.alive.remove(ovn.host)
    assert all(ovn.run(3 * RETRY_SECONDS))
    assert ovn.status == "up"
    assert {route["route_table"] for route in ovn.rows("Logical_Router_Static_Route")} == {""}


def test_a_restart_of_the_controller_continues_the_search():
    ovn = Ovn()
    ovn.with_uplink = {ovn.order()[2]}
    ovn.run(RETRY_SECONDS + 2)
    ovn.cluster.start()
    assert ovn.settles()


def test_the_vpc_reports_the_outage_until_it_ends():
    ovn = Ovn()
    assert ovn.settles()
    ovn.with_uplink = set()
    for _ in range(int(5 * RETRY_SECONDS / TICK)):
        ovn.tick()
        is_ready, message = ready(ovn.cluster, "Vpc", "blue", "ExternalGateway")
        assert not is_ready
        assert "BFD session with 172.16.0.1 is down" in message
    ovn.with_uplink = {"c2"}
    assert ovn.settles()
    assert ready(ovn.cluster, "Vpc", "blue", "ExternalGateway") == (True, "")


def test_with_rbac_a_route_uses_a_new_session_only_after_sb_has_named_its_node():
    cluster = tenant(NODE3, vpc("blue", enableExternal=True))
    listeners = []
    southbound = SimpleNamespace(rows={"BFD": {}}, subscribe=listeners.append)
    publish_writable_sessions(southbound, cluster.state.world, cluster.state.reactor.wake)

    def default_routes_have_bfd(chassis):
        southbound.rows["BFD"]["uuid"] = {"logical_port": PORT, "dst_ip": "172.16.0.1", "chassis_name": chassis}
        listeners[0]({"BFD": {}})
        cluster.run()
        routes = cluster.database.content["Logical_Router_Static_Route"].values()
        return {bool(route["bfd"]) for route in routes if route["nexthop"] == "172.16.0.1"}

    cluster.apply(vpc("blue", enableExternal=True, enableBfd=True))
    assert default_routes_have_bfd("") == {False}
    assert default_routes_have_bfd("c1") == {True}

    cluster.database.edit(lambda content: next(iter(content["BFD"].values())).update(status="up"))
    assert default_routes_have_bfd("") == {True}, "a session that runs keeps its routes"
