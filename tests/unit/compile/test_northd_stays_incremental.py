"""An ordinary change of a pod, an endpoint or a label must not make ovn-northd recompute all logical flows.

`HANDLED` follows the change handlers of ovn-northd (northd/inc-proc-northd.c). Where the host has OVN 25.03 or later,
as in `make test-image`, the counters of the real program are checked too. OVN 23.03 recomputes after every change.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from ovnbridge.compile.options import LARGE, STANDARD, Options
from ovnbridge.engine.diff import Change, Delete, Insert, Mutate
from tests.support.cluster import Cluster, Json, namespace, node, pod, subnet
from tests.support.scenarios.policies import policy
from tests.support.scenarios.services import READY, endpoints, service
from tests.support.trace import needs_ovn, northd, northd_version

HANDLED = {
    ("Logical_Switch_Port", "insert"),
    ("Logical_Switch_Port", "delete"),
    ("Port_Group", "ports"),
    ("Address_Set", "addresses"),
    ("Load_Balancer", "vips"),
    ("Load_Balancer", "ip_port_mappings"),
}


def labelled(name: str, on: str, app: str, switch: str = "ovn-default") -> Json:
    found = pod(f"app/{name}", on, logical_switch=switch)
    found["metadata"]["labels"] = {"app": app}
    return found


def app(name: str) -> Json:
    return {"matchLabels": {"app": name}}


def local_endpoints(*hosts: str) -> Json:
    found = endpoints("near-1", *((host, READY) for host in hosts), of="near")
    found["endpoints"] = [{**one, "nodeName": "n-1"} for one in found["endpoints"]]
    return found


OBJECTS = (
    namespace("app"),
    *(node(f"n-{n}", f"192.168.0.{n}", chassis=f"n-{n}") for n in (1, 2, 3)),
    subnet("other", cidrBlock="10.20.0.0/24"),
    labelled("web-1", "n-1", "web"),
    labelled("web-2", "n-2", "web"),
    labelled("db-1", "n-1", "db"),
    labelled("far", "n-1", "far", "other"),
    policy("db", "app", {"podSelector": app("db"), "ingress": [{"from": [{"podSelector": app("web")}]}]}),
    policy("idle", "app", {"podSelector": app("idle")}),
    service(),
    endpoints("web-1", ("10.16.0.2", READY)),
    service("near", clusterIP="10.96.0.11", internalTrafficPolicy="Local"),
    local_endpoints("10.16.0.2"),
)
CHANGES: dict[str, Callable[[Cluster], object]] = {
    "a new pod": lambda cluster: cluster.apply(labelled("db-2", "n-2", "db")),
    "the first pod of a node": lambda cluster: cluster.apply(labelled("web-3", "n-3", "web")),
    "the first pod of a policy": lambda cluster: cluster.apply(labelled("idle-1", "n-1", "idle")),
    "the first pod of a node in a subnet": lambda cluster: cluster.apply(labelled("far-2", "n-2", "db", "other")),
    "a label": lambda cluster: cluster.apply(labelled("web-2", "n-2", "db")),
    "an endpoint": lambda cluster: cluster.apply(endpoints("web-1", ("10.16.0.2", READY), ("10.16.0.3", READY))),
    "a deleted pod": lambda cluster: cluster.delete("Pod", "app/db-2"),
    "the last pod of a policy": lambda cluster: cluster.delete("Pod", "app/idle-1"),
    "the last pod of a node": lambda cluster: cluster.delete("Pod", "app/web-3"),
}


def kind_of(change: Change) -> tuple[str, str]:
    if isinstance(change, Insert) and change.table == "Logical_Switch_Port":
        plain = not change.columns.get("type") and "unknown" not in change.columns["addresses"]
        return change.table, "insert" if plain else "insert of a special port"
    if isinstance(change, Mutate):
        return change.table, change.column
    return change.table, "delete" if isinstance(change, Delete) else type(change).__name__


@pytest.mark.parametrize("layout", [STANDARD, LARGE])
def test_ordinary_changes_write_only_what_northd_has_handlers_for(layout: str) -> None:
    cluster = Cluster(options=Options(nb_layout=layout))
    cluster.apply(*OBJECTS).run()
    for name, change in CHANGES.items():
        change(cluster)
        written = {kind_of(one) for one in cluster.run()}
        assert written, name
        assert written <= HANDLED, name


@needs_ovn
@pytest.mark.parametrize("layout", [STANDARD, LARGE])
def test_northd_counts_no_recompute(layout: str) -> None:
    if northd_version() < (25, 3):
        pytest.skip("this ovn-northd has too few change handlers: `make test-image` runs this test")
    with northd() as ovn:
        cluster = Cluster(options=Options(nb_layout=layout), database=ovn.database)
        cluster.apply(*OBJECTS).run()

        def recomputes(change: Callable[[Cluster], object]) -> int:
            before = ovn.recomputes()
            change(cluster)
            assert cluster.run()
            return ovn.recomputes() - before

        assert {name: recomputes(change) for name, change in CHANGES.items()} == dict.fromkeys(CHANGES, 0)
        local = recomputes(lambda cluster: cluster.apply(local_endpoints("10.16.0.4")))
        handles_variables = Path("/usr/share/doc/ovn-central/northd.patch").exists()
        assert (local == 0) is (handles_variables or (layout == LARGE and northd_version() >= (26, 3)))
        assert recomputes(lambda cluster: cluster.apply(subnet("more", cidrBlock="10.77.0.0/24"))), "the counter works"
