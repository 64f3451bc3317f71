"""A node serves a machine's Service in place of kube-proxy until that has had time to see the second entry go."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

from ovnbridge.engine.reader import Query
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kube import EndpointSlice
from ovnbridge.node.compile import FEATURES
from ovnbridge.node.repeated_endpoints import RepeatedEndpoints
from tests.boundary.neighbours import MANAGED, agent, elements, endpoint_slice, neighbours, service
from tests.support.virtual_time import in_virtual_time


@in_virtual_time
async def test_the_rules_outlast_the_second_entry_by_a_period_of_kube_proxy():
    async def is_served_after(seconds, *nodes):
        listed = endpoint_slice("plain/vm", "10.16.0.99", labels=MANAGED)
        listed["endpoints"] = [
            {"addresses": ["10.16.0.99"], "nodeName": node, "conditions": {"ready": node == "n-1"}}
            | {"targetRef": {"kind": "Pod", "name": f"virt-launcher-{node}"}}
            for node in nodes
        ]
        engine.world.put("EndpointSlice", "plain/vm-1", convert(listed, EndpointSlice))
        evaluate()
        at_once = "10.96.0.30" in elements(engine, "unapproved-cluster-ips4")
        await asyncio.sleep(seconds)
        return at_once, "10.96.0.30" in elements(engine, "unapproved-cluster-ips4")

    def evaluate():
        engine.settle()
        for subscriber in subscribers:
            subscriber()

    subscribers = []
    engine = agent(neighbours(service("plain/vm", 30)), "n-2", features=FEATURES)
    machine = SimpleNamespace(
        subscribe=subscribers.append, wake=evaluate, ask=lambda query: engine.ask(Query(query, ()))
    )
    task = asyncio.create_task(RepeatedEndpoints(cluster=engine, machine=machine).run())
    assert await is_served_after(1, "n-1") == (False, False)
    assert await is_served_after(100, "n-1", "n-2") == (True, True)
    assert await is_served_after(29, "n-1") == (True, True)
    assert await is_served_after(2, "n-1") == (True, False)
    task.cancel()
