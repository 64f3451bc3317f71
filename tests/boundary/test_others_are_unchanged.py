"""Whatever a tenant writes, each row, element and route that differs is in its VPC, or was allocated to it."""

from __future__ import annotations

import os
import random
import time

import pytest

from ovnbridge.engine.reader import Reader
from ovnbridge.node.compile import FEATURES, WITHOUT_KUBE_PROXY, probes
from tests.boundary import neighbours, scopes
from tests.boundary.hostile_tenant import HostileTenant
from tests.boundary.neighbours import NODES, PROBE, agent, pod, policy, service
from tests.boundary.scopes import facts_of


def _cluster(seed):
    """The others already use each feature whose first user creates rows for all."""
    exported = {"ovnbridge.io/namespaces": "*", **neighbours.FROM_POOL}
    local = {"type": "LoadBalancer", "externalTrafficPolicy": "Local"}
    variants = [(protocol, affinity) for protocol in ("TCP", "UDP") for affinity in ("None", "ClientIP")]
    services = (
        service(f"plain/s{number}", number, exported, protocol=protocol, sessionAffinity=affinity, **local)
        for number, (protocol, affinity) in enumerate(variants, 30)
    )
    dns_for_all = policy("kube-system/dns", ingress=[{"from": [{"namespaceSelector": {}}]}])
    served = [neighbours.standard_class(platform=neighbours.platform("plain") | {"nodes": True})] if seed % 2 else []
    is_chained = seed % 5 == 4
    pods = (pod("shop/starting", **PROBE), pod("blog/far", "n-2"))
    migrating = neighbours.endpoint_slice("plain/machine", "10.16.0.200")
    migrating["endpoints"] *= 2
    return neighbours.neighbours(*services, *served, dns_for_all, *pods, migrating, enable_lb=not is_chained)


def violations(seed):
    cluster = _cluster(seed)
    features = (WITHOUT_KUBE_PROXY, FEATURES)[seed % 3 == 2]
    before = {"NB": facts_of(cluster.engine)}
    before |= {name: facts_of(agent(cluster, name, features=features)) for name in NODES}
    served = {name: facts_of(agent(cluster, name, features=WITHOUT_KUBE_PROXY)) for name in NODES}
    edits = HostileTenant(cluster, seed).act().edits
    owned = scopes.Property(cluster)
    found = []
    changes = 0
    views = [(name, agent(cluster, name, forged, features)) for name in NODES for forged in (None, edits)]
    for name, engine in (("NB", cluster.engine), *views):
        after = facts_of(engine)
        added = after - before[name]
        changes += len(added)
        scope = scopes.Northbound(owned, added) if name == "NB" else scopes.Node(owned, name, engine, served[name])
        found += [f"{name} loses {fact}" for fact in before[name] - after]
        found += [f"{name} gains {fact}" for fact in added if not scope.is_own(fact)]
        if name == "n-1":
            hosts = tuple(neighbours.addresses_of(cluster, "shop/starting"))
            found += filter(None, [probes.start_problem(Reader(engine), "shop/starting", hosts)])
    assert changes, "the tenant's objects had no effect at all"
    return sorted(set(found))


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", [*range(12), 17, 35])
def test_a_tenant_changes_only_its_own(seed):
    assert violations(seed) == []


@pytest.mark.slow
@pytest.mark.timeout(0)
def test_with_new_seeds():
    end = time.monotonic() + 60 * float(os.environ.get("MINUTES", "1"))
    while time.monotonic() < end:
        seed = random.getrandbits(32)
        print(f"seed {seed}", flush=True)
        assert violations(seed) == [], f"seed {seed}"
