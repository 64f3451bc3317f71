"""What the backend for routes and ip rules leaves in the kernel."""

from __future__ import annotations

import pytest
from rig import run

from ovnbridge.engine.desired import DesiredStore
from ovnbridge.engine.diff import Delete, Insert
from ovnbridge.node.compile import rows
from ovnbridge.node.dataplane.routing import Routing
from ovnbridge.node.linux.executor import Kernel


@pytest.fixture
def routing(switch):
    kernel = Kernel()
    yield Routing(kernel)
    kernel.close()


def insert(row):
    return Insert(row.table, row.key, "", row.columns, None, "")


async def test_a_route_that_is_withdrawn_after_the_comparison_is_not_written(routing):
    run("ip", "link", "add", "ovn0", "up", "type", "veth")
    route = rows.route("172.31.0.50/32", gateway="100.64.0.1")

    assert await routing.write([insert(route)], DesiredStore()) == {}
    assert run("ip", "route", "show", "dev", "ovn0") == ""


@pytest.mark.parametrize(("option", "source"), [("-4", "0.0.0.0/0"), ("-6", "::/0")])
async def test_a_rule_that_skips_others_is_deleted_and_its_neighbour_stays(routing, option, source):
    run("ip", option, "rule", "add", "priority", "1077", "goto", "32766")
    before = run("ip", option, "rule")
    rule = rows.skipping_rule(source, priority=1077, to=1079, unless_mark=0x4E, mask=0x7E)
    desired = DesiredStore()
    desired.set(("unit", ""), (rule,))

    assert await routing.write([insert(rule)], desired) == {}
    assert "goto 1079" in run("ip", option, "rule")
    assert await routing.write([Delete(rule.table, rule.key, "", None)], DesiredStore()) == {}
    assert run("ip", option, "rule") == before
