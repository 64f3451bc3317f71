"""Services × endpoints → VIPs; backends are chosen as Kubernetes specifies for its Service proxies."""

from __future__ import annotations

from typing import Any

import pytest

from ovnbridge.compile.options import HASH, TIMEOUT, Options
from ovnbridge.engine.diff import Mutate
from tests.support.cluster import Cluster, Json, node
from tests.support.memory import MemoryDatabase, southbound_schema
from tests.support.scenarios.nodes import ready, register
from tests.support.scenarios.services import (
    ENDED,
    ENDING,
    READY,
    SCTP,
    STICKY,
    TCP,
    TENANT,
    UDP,
    A,
    B,
    C,
    endpoints,
    of_tenant,
    service,
    vips,
)

VARIABLES = "Chassis_Template_Var"


OUTER = "vpc-ovn-cluster-outer-tcp-load"
ONE = endpoints("web-1", (A, READY))
EVERY = [{"name": p.lower(), "port": 53, "protocol": p} for p in ("TCP", "UDP", "SCTP")]
EACH = [("tcp", 1, "TCP"), ("udp", 2, "UDP"), ("sctp", 3, "SCTP")]


@pytest.mark.parametrize(
    ("objects", "expected"),
    [
        pytest.param([service()], {}, id="no slice"),
        pytest.param([service(), ONE], {TCP: {"10.96.0.10:80": f"{A}:8080"}}, id="one endpoint"),
        pytest.param(
            [service(), endpoints("w", (B, READY), (A, {}), (C, {"ready": False}))],
            {TCP: {"10.96.0.10:80": f"{A}:8080,{B}:8080"}},
            id="unknown is ready",
        ),
        pytest.param(
            [service(), endpoints("w", (A, READY), (B, ENDING))],
            {TCP: {"10.96.0.10:80": f"{A}:8080"}},
            id="who ends is left out",
        ),
        pytest.param(
            [service(), endpoints("w", (B, ENDING), (C, ENDED)), endpoints("w2", (A, {"ready": False}))],
            {TCP: {"10.96.0.10:80": f"{B}:8080"}},
            id="who ends and answers serves while nobody else does",
        ),
        pytest.param(
            [service(), endpoints("w", (A, READY)), endpoints("w2", (B, READY), ports=[("http", 9090, "TCP")])],
            {TCP: {"10.96.0.10:80": f"{A}:8080,{B}:9090"}},
            id="a named port that differs between pods",
        ),
        pytest.param(
            [service(ports=EVERY), endpoints("w", (A, READY), ports=EACH)],
            {TCP: {"10.96.0.10:53": f"{A}:1"}, UDP: {"10.96.0.10:53": f"{A}:2"}, SCTP: {"10.96.0.10:53": f"{A}:3"}},
            id="protocols",
        ),
        pytest.param(
            [service(sessionAffinity="ClientIP"), ONE], {STICKY: {"10.96.0.10:80": f"{A}:8080"}}, id="affinity"
        ),
        pytest.param(
            [
                service(clusterIPs=["10.96.0.10", "fd96::a"]),
                endpoints("w", ("fd16::a", READY), kind="IPv6"),
                endpoints("w4", (A, READY)),
                endpoints("names", ("example.org", READY), kind="FQDN"),
            ],
            {TCP: {"10.96.0.10:80": f"{A}:8080", "[fd96::a]:80": "[fd16::a]:8080"}},
            id="families are not mixed",
        ),
        pytest.param([service(clusterIP="None"), ONE], {}, id="headless"),
        pytest.param([service(type="ExternalName", clusterIP="", externalName="example.org"), ONE], {}, id="a name"),
        pytest.param(
            [
                service(
                    type="LoadBalancer",
                    externalIPs=["192.0.2.1"],
                    externalTrafficPolicy="Local",
                    status=[{"ip": "192.0.2.2"}, {"hostname": "x"}, {"ip": "192.0.2.3", "ipMode": "Proxy"}],
                ),
                ONE,
            ],
            {TCP: {"10.96.0.10:80": f"{A}:8080"}, OUTER: {"192.0.2.1:80": f"{A}:8080", "192.0.2.2:80": f"{A}:8080"}},
            id="addresses outside answer inside, whatever the policy",  # kube-ovn#4457
        ),
        pytest.param(
            [service(type="LoadBalancer", loadBalancerSourceRanges=["10.0.0.0/8"], status=[{"ip": "192.0.2.2"}]), ONE],
            {TCP: {"10.96.0.10:80": f"{A}:8080"}},
            id="who may ask is the nodes' to say",
        ),
        pytest.param([service(), endpoints("w", (A, READY), of="other")], {}, id="somebody else's slice"),
    ],
)
def test_vips(objects: list[Json], expected: dict[str, dict[str, str]]) -> None:
    assert vips(ready(*objects)) == expected


def test_a_service_of_another_proxy_is_left_to_it() -> None:
    theirs = service()
    theirs["metadata"]["labels"] = {"service.kubernetes.io/service-proxy-name": "theirs"}
    assert vips(ready(theirs, ONE)) == {}


def test_edits_leave_nothing_behind_and_take_nothing_along() -> None:
    """kube-ovn#1632, #4048, #3556: after each edit the VIPs are those of the Service as it is now, at once."""
    both = {"clusterIPs": ["10.96.0.10", "fd96::a"]}
    six = endpoints("web-6", ("fd16::a", READY), kind="IPv6")
    cluster = ready(service(**both), ONE, six)
    four_and_six = {"10.96.0.10:80": f"{A}:8080", "[fd96::a]:80": "[fd16::a]:8080"}
    assert vips(cluster) == {TCP: four_and_six}
    cluster.apply(service(**both, notes={"unrelated": "edit"})).run()
    assert vips(cluster) == {TCP: four_and_six}
    cluster.apply(service(**both, sessionAffinity="ClientIP")).run()
    assert vips(cluster) == {STICKY: four_and_six}
    cluster.apply(service(clusterIP="None")).run()
    assert vips(cluster) == {}
    cluster.apply(service(clusterIPs=["10.96.0.11"])).run()
    assert vips(cluster) == {TCP: {"10.96.0.11:80": f"{A}:8080"}}
    cluster.apply(service(**both)).run()
    cluster.delete("Service", "app/web").run()
    assert vips(cluster) == {}


def test_a_service_is_where_its_pods_are() -> None:
    """kube-ovn#6701: what a Service of VPC b does leaves the default VPC's VIPs alone."""
    cluster = ready(service(), ONE, *TENANT)
    before = vips(cluster)
    cluster.apply(service("theirs", clusterIP="10.96.0.20"), of_tenant()).run()
    assert vips(cluster) == before | {"vpc-b-tcp-load": {"10.96.0.20:80": "10.20.0.5:8080"}}
    assert cluster.get("Service", "app/theirs")["metadata"]["annotations"]["ovn.kubernetes.io/vpc"] == "b"
    cluster.delete("Service", "app/theirs").run()
    assert vips(cluster) == before


def test_one_changed_endpoint_of_5000_writes_one_vip() -> None:
    many = [[(f"10.16.{n // 250}.{n % 250 + 1}", READY) for n in range(i, i + 100)] for i in range(0, 5000, 100)]
    slices = [endpoints(f"web-{i}", *part) for i, part in enumerate(many)]
    cluster = ready(
        service(), service("other", clusterIP="10.96.0.99"), endpoints("o", (A, READY), of="other"), *slices
    )
    many[7][3] = (many[7][3][0], ENDED)
    (change,) = cluster.apply(endpoints("web-7", *many[7])).run()
    assert isinstance(change, Mutate)
    assert change.column == "vips"
    assert change.remove == {"10.96.0.10:80"}
    assert len(change.add["10.96.0.10:80"].split(",")) == 4999  # type: ignore[call-overload,index]


@pytest.mark.parametrize(
    ("flag", "found", "expected"),
    [("", None, None), ("", "10800", "10800"), (HASH, "10800", None), (TIMEOUT, None, "10800")],
)
def test_affinity_timeout(flag: str, found: str | None, expected: str | None) -> None:
    """OVN's own session affinity is preserved where Kube-OVN has written it, until a flag selects a mode."""
    cluster = Cluster(options=Options(session_affinity=flag))
    if found:
        options = {"affinity_timeout": found, "prefer_local_backend": "false"}
        cluster.memory.put("Load_Balancer", name=STICKY, external_ids={"vendor": "kube-ovn"}, options=options)
    cluster.run()
    assert cluster.row("Load_Balancer", STICKY)["options"].get("affinity_timeout") == expected


@pytest.mark.parametrize("found", [{}, {"ct_flush": "true"}])
def test_ct_flush_stays_where_it_is_and_is_not_added(found: dict[str, str]) -> None:
    """ovn-controller flushes every sender of a load balancer that loses the option."""
    cluster = Cluster()
    cluster.memory.put("Load_Balancer", name=UDP, external_ids={"vendor": "kube-ovn"}, options=found)
    cluster.run()
    assert cluster.row("Load_Balancer", UDP)["options"].get("ct_flush") == found.get("ct_flush")


def test_an_outer_address_is_never_the_source_of_a_hairpin_connection() -> None:
    """ovn-nb(5): without `hairpin_snat_ip` the source is the VIP, which may be a node's address."""
    cluster = ready(service(externalIPs=["192.168.0.11"]), ONE)
    (name,) = (name for name, found in vips(cluster).items() if "192.168.0.11:80" in found)
    assert "hairpin_snat_ip" in cluster.row("Load_Balancer", name)["options"]
    assert ("Load_Balancer", name) in cluster.row("Logical_Switch", "ovn-default")["load_balancer"]


def test_each_service_has_its_own_affinity_timeout() -> None:
    few = {"clientIP": {"timeoutSeconds": 60}}
    cluster = ready(
        service(sessionAffinity="ClientIP", sessionAffinityConfig=few),
        endpoints("web-1", (A, READY)),
        options=Options(session_affinity=TIMEOUT),
    )
    balancer = "vpc-ovn-cluster-affinity-60-tcp-sess-load"
    assert vips(cluster) == {balancer: {"10.96.0.10:80": f"{A}:8080"}}
    row = cluster.row("Load_Balancer", balancer)
    assert (row["options"]["affinity_timeout"], row["selection_fields"]) == ("60", set())
    assert ("Load_Balancer", balancer) in cluster.row("Logical_Switch", "ovn-default")["load_balancer"]


def placed(*found: tuple[str, str, Json], of: str = "web") -> Json:
    """A slice; `found` are addresses with their nodes and hints."""
    made = endpoints(f"{of}-1", *((address, READY) for address, _, _ in found), of=of)
    for endpoint, (_, node_name, hints) in zip(made["endpoints"], found, strict=True):
        endpoint |= {"nodeName": node_name, "hints": hints}
    return made


def near(cluster: Cluster, vip: str = "10.96.0.10:80") -> dict[str, str]:
    """The backends of a VIP on each chassis."""
    (variable,) = (found[vip] for found in vips(cluster).values() if vip in found)
    assert variable.startswith("^")
    rows = [row for (table, _), (row,) in cluster.memory.snapshot().items() if table == "Chassis_Template_Var"]
    return {row["chassis"]: row["variables"][variable[1:]] for row in rows}


def zone(name: str) -> Json:
    return {"forZones": [{"name": name}]}


@pytest.mark.parametrize(
    ("spec", "found", "expected"),
    [
        pytest.param(
            {"internalTrafficPolicy": "Local"},
            [(A, "n-1", {}), (B, "n-1", {}), (C, "n-9", {})],
            {"c-1": f"{A}:8080,{B}:8080", "c-2": "127.0.0.1:9"},
            id="those of the client's node, or nobody",
        ),
        pytest.param(
            {"trafficDistribution": "PreferSameZone"},
            [(A, "n-1", zone("east")), (B, "n-9", zone("west")), (C, "n-9", zone("west"))],
            {"c-1": f"{A}:8080", "c-2": f"{B}:8080,{C}:8080"},
            id="those for the client's zone",
        ),
        pytest.param(
            {"trafficDistribution": "PreferClose"},
            [(A, "n-1", zone("east")), (B, "n-9", zone("north"))],
            {"c-1": f"{A}:8080", "c-2": f"{A}:8080,{B}:8080"},
            id="all where a zone has none",
        ),
        pytest.param(
            {"trafficDistribution": "PreferClose"},
            [(A, "n-1", zone("east")), (B, "n-9", {})],
            {"c-1": f"{A}:8080,{B}:8080", "c-2": f"{A}:8080,{B}:8080"},
            id="all while one says nothing",
        ),
        pytest.param(
            {"trafficDistribution": "PreferSameNode"},
            [
                (A, "n-1", zone("west") | {"forNodes": [{"name": "n-1"}]}),
                (B, "n-9", zone("west") | {"forNodes": [{"name": "n-9"}]}),
            ],
            {"c-1": f"{A}:8080", "c-2": f"{A}:8080,{B}:8080"},
            id="those for the client's node, else its zone",
        ),
    ],
)
def test_backends_near_the_client(spec: Json, found: list[Any], expected: dict[str, str]) -> None:
    """What kube-proxy chooses on each node. Switches have the load balancer for as long as the Service is there."""
    nodes = [
        node(name, f"192.168.0.1{i}", labels={"topology.kubernetes.io/zone": place}, chassis=f"c-{i}")
        for i, name, place in ((1, "n-1", "east"), (2, "n-2", "west"))
    ]
    cluster = ready(*nodes)
    before = cluster.memory.snapshot()
    cluster.apply(service(**spec), placed(*found)).run()
    assert near(cluster) == expected
    balancer = ("Load_Balancer", "vpc-ovn-cluster-near4-tcp-load")
    assert balancer in cluster.row("Logical_Switch", "ovn-default")["load_balancer"]
    cluster.delete("Service", "app/web").delete("EndpointSlice", "app/web-1").run()
    assert {key: rows for key, rows in cluster.memory.snapshot().items() if key[0] != VARIABLES} == before


def test_a_vip_and_its_variable_are_written_in_one_transaction() -> None:
    """If the row of variables were in another transaction at that time, the VIP would overtake it."""
    both = {(VARIABLES, "c-1"), ("Load_Balancer", "vpc-ovn-cluster-near4-tcp-load")}
    cluster = ready(node("n-1", "192.168.0.11", chassis="c-1"))
    cluster.apply(service(internalTrafficPolicy="Local"), ONE).hear()
    assert both <= cluster.touched.together
    cluster.run()
    cluster.delete("Service", "app/web").hear()
    assert both <= cluster.touched.together


def variables(cluster: Cluster) -> dict[str, int]:
    """Chassis → number of its variables."""
    return {row["chassis"]: len(row["variables"]) for row in cluster.database.content[VARIABLES].values()}


@pytest.mark.parametrize("cause", ["Service", "Node", "annotation", "flag"])
def test_a_registered_chassis_keeps_its_row_of_variables(cause: str) -> None:
    """ovn-controller aborts when its row is deleted and inserted again (`template_vars_update`, OVN 23.03 to 25.03)."""
    cluster = Cluster(southbound=MemoryDatabase(southbound_schema()))
    cluster.apply(node("n-1", "192.168.0.11", chassis="c-1"), service(internalTrafficPolicy="Local"), ONE).run()
    register(cluster, "c-1", hostname="n-1")
    if cause != "Node":  # with our mark it would go with its Node; a running ovn-controller registers again without
        cluster.run()
    assert variables(cluster) == {"c-1": 1}
    if cause == "flag":
        cluster.options = Options(service_topology="off")
    elif cause == "annotation":
        cluster.apply(node("n-1", "192.168.0.11"))
    else:
        cluster.delete(cause, "app/web" if cause == "Service" else "n-1")
    cluster.start()
    cluster.run()
    assert variables(cluster) == {"c-1": 0}


def test_the_row_of_variables_goes_after_node_and_chassis() -> None:
    cluster = Cluster(southbound=MemoryDatabase(southbound_schema()))
    register(cluster, "c-1", hostname="n-1")
    cluster.apply(node("n-1", "192.168.0.11", chassis="c-1"), service(internalTrafficPolicy="Local"), ONE).run()
    assert variables(cluster) == {"c-1": 1}
    cluster.delete("Node", "n-1").run()
    assert variables(cluster) == {}


def test_the_policy_local_is_not_about_addresses_from_outside() -> None:
    cluster = ready(service(internalTrafficPolicy="Local", externalIPs=["192.0.2.1"]), placed((A, "n-1", {})))
    assert vips(cluster)[OUTER] == {"192.0.2.1:80": f"{A}:8080"}


def test_pods_and_nodes_keep_their_address_at_node_ports() -> None:
    """A node that is asked leads to its own endpoints only; one without any sees for itself."""
    balancer = "vpc-ovn-cluster-node-ports-tcp-load"
    nodes = [node(f"n-{i}", f"192.168.0.1{i}", chassis=f"c-{i}") for i in (1, 2, 3)]
    ports = [{"name": "http", "port": 80, "nodePort": 30080, "protocol": "TCP"}]
    asked = service(type="NodePort", externalTrafficPolicy="Local", ports=ports)
    cluster = ready(*nodes, asked, placed((A, "n-1", {}), (B, "n-2", {}), (C, "n-2", {})))
    cluster_ip = {"10.96.0.10:80": f"{A}:8080,{B}:8080,{C}:8080"}
    at_nodes = {"192.168.0.11:30080": f"{A}:8080", "192.168.0.12:30080": f"{B}:8080,{C}:8080"}
    assert vips(cluster) == {TCP: cluster_ip, balancer: at_nodes}
    assert cluster.row("Logical_Switch", "join")["load_balancer"] == {("Load_Balancer", balancer)}
    assert ("Load_Balancer", balancer) in cluster.row("Logical_Switch", "ovn-default")["load_balancer"]
    cluster.apply(service(type="NodePort", ports=ports)).run()
    assert vips(cluster) == {TCP: cluster_ip}


@pytest.mark.parametrize(
    ("mode", "spec", "by_node"),
    [
        ("all", {"trafficDistribution": "PreferClose"}, True),
        ("local", {"trafficDistribution": "PreferClose"}, False),
        ("local", {"internalTrafficPolicy": "Local"}, True),
        ("off", {"internalTrafficPolicy": "Local"}, False),
    ],
)
def test_service_topology_can_be_turned_off(mode: str, spec: Json, by_node: bool) -> None:
    options = Options(service_topology=mode)
    cluster = ready(node("n-1", "192.168.0.11", chassis="c-1"), service(**spec), ONE, options=options)
    assert any(row["variables"] for row in cluster.database.content["Chassis_Template_Var"].values()) == by_node
    assert ("cluster-tcp-loadbalancer" in vips(cluster)) != by_node
