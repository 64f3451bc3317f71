"""NetworkPolicies: the ACLs allow exactly what Kubernetes defines, for all pairs of generated clusters.

`tests/support/policy_oracle.py` reads the objects, `ovnbridge.operations.paths.reachability` the rows that are wanted;
`test_network_policy_trace.py` asks OVN itself about a part.
"""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ovnbridge.compile.options import Options
from ovnbridge.operations.paths.reachability import End, Reach
from tests.support.cluster import Cluster, Json, ip, namespace, node, pod
from tests.support.policy_oracle import PolicyOracle
from tests.support.scenarios.policies import policy

SPACES = ("red", "blue")
OUTSIDE = ("192.0.2.1", "192.0.2.77", "203.0.113.9")
PORTS = ((("TCP", 80)), ("TCP", 81), ("TCP", 8080), ("UDP", 53), ("SCTP", 7))
KEYS, VALUES = ("app", "tier"), ("a", "b")

labels = st.dictionaries(st.sampled_from(KEYS), st.sampled_from(VALUES))
expressions = st.one_of(
    st.fixed_dictionaries(
        {
            "key": st.sampled_from(KEYS),
            "operator": st.sampled_from(["In", "NotIn"]),
            "values": st.lists(st.sampled_from(VALUES), min_size=1, max_size=2),
        }
    ),
    st.fixed_dictionaries({"key": st.sampled_from(KEYS), "operator": st.sampled_from(["Exists", "DoesNotExist"])}),
)
selectors = st.one_of(
    st.just({}),
    st.sampled_from(VALUES).map(lambda value: {"matchLabels": {"app": value}}),
    st.fixed_dictionaries({}, optional={"matchLabels": labels, "matchExpressions": st.lists(expressions, max_size=2)}),
)
blocks = st.sampled_from(
    [
        {"cidr": "0.0.0.0/0"},
        {"cidr": "192.0.2.0/24", "except": ["192.0.2.64/26"]},
        {"cidr": "10.16.0.0/29", "except": ["10.16.0.3/32", "10.16.0.6/31"]},
        {"cidr": "10.0.0.0/8"},
        {"cidr": "0.0.0.0/0", "except": ["10.0.0.0/8", "192.0.2.0/25"]},
    ]
)
peers = st.one_of(
    st.fixed_dictionaries({"podSelector": selectors}),
    st.fixed_dictionaries({"namespaceSelector": selectors}, optional={"podSelector": selectors}),
    st.fixed_dictionaries({"ipBlock": blocks}),
)
ports = st.sampled_from(
    [
        {"port": 80},
        {"port": 80, "endPort": 8080},
        {"port": "http"},
        {"protocol": "UDP"},
        {"protocol": "UDP", "port": "dns"},
        {"protocol": "SCTP", "port": 7},
    ]
)


def rules(name: str) -> st.SearchStrategy[list[Json]]:
    rule = st.fixed_dictionaries({name: st.lists(peers, max_size=3)}, optional={"ports": st.lists(ports, max_size=2)})
    return st.lists(rule, max_size=3)


policies = st.fixed_dictionaries(
    {"podSelector": selectors},
    optional={
        "policyTypes": st.sampled_from([["Ingress"], ["Egress"], ["Ingress", "Egress"]]),
        "ingress": rules("from"),
        "egress": rules("to"),
    },
)
served = st.sampled_from(
    [
        [],
        [{"name": "http", "containerPort": 80}],
        [{"name": "http", "containerPort": 8080}, {"name": "dns", "containerPort": 53, "protocol": "UDP"}],
    ]
)
pods = st.lists(st.tuples(st.sampled_from(SPACES), labels, served), min_size=4, max_size=7)


def running(name: str, known: dict[str, str], address: str, container_ports: list[Json]) -> list[Json]:
    """A pod and its address."""
    made = pod(name, "n-1", spec={"containers": [{"name": "c", "ports": container_ports}]})
    made["metadata"]["labels"] = known
    made["status"] = {"phase": "Running", "podIPs": [{"ip": text} for text in address.split(",")]}
    return [made, ip(name, "ovn-default", *address.split(","))]


def disagreements(cluster: Cluster, objects: list[Json]) -> list[tuple[Any, ...]]:
    """Return the connections for which the rows disagree with Kubernetes' definition."""
    reach = Reach(cluster.engine)
    every: dict[str, Json | str] = {
        f"{p['metadata']['namespace']}/{p['metadata']['name']}": p for p in of("Pod", objects)
    }
    ends = {key: reach.pod(key) for key in every}
    every |= {text: text for text in OUTSIDE}
    ends |= {text: End(text, (text,)) for text in OUTSIDE}
    oracle = PolicyOracle(of("NetworkPolicy", objects), of("Namespace", objects))
    found = []
    for source, one in ends.items():
        for target, other in ends.items():
            if source == target or (source in OUTSIDE and target in OUTSIDE):
                continue
            assert one is not None
            assert other is not None
            for protocol, port in PORTS:
                right = oracle.allows(every[source], every[target], protocol, port)
                verdict = reach.verdict(one, other, protocol.lower(), port)
                if verdict.allowed != right:
                    found.append(
                        (source, target, protocol, port, "Kubernetes allows it" if right else "it denies it", verdict)
                    )
    return found


def of(kind: str, objects: list[Json]) -> list[Json]:
    return [obj for obj in objects if obj["kind"] == kind]


@pytest.mark.exhaustive
@given(pods, st.lists(st.tuples(st.sampled_from(SPACES), policies), min_size=1, max_size=5), labels)
def test_rows_match_the_kubernetes_definition(
    made: list[tuple[str, dict[str, str], list[Json]]], wanted: list[tuple[str, Json]], known: dict[str, str]
) -> None:
    objects = [namespace("red", **known), namespace("blue", app="b")]
    for number, (space, own, serving) in enumerate(made):
        objects += running(f"{space}/p{number}", own, f"10.16.0.{number + 2}", serving)
    objects += [policy(f"q{number}", space, spec) for number, (space, spec) in enumerate(wanted)]
    cluster = Cluster(options=Options(default_cidr="10.16.0.0/16"))
    cluster.apply(node("n-1", "192.168.0.1"), *objects).run()
    assert disagreements(cluster, objects) == []
    assert cluster.engine.desired.clashes() == []
