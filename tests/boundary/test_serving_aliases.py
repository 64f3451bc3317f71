"""Which conntrack entries a node restores after kube-proxy has deleted them (`node/handed_over_flows.py`)."""

from ovnbridge.engine.reader import Reader
from ovnbridge.node.compile import FEATURES, service_senders
from tests.boundary.neighbours import agent, neighbours, pod, service, start


def serving(cluster):
    return Reader(agent(cluster, "n-2", features=FEATURES)).query(service_senders.serving_aliases)


def test_only_a_tenants_udp_service_has_aliases_and_only_while_its_endpoint_serves():
    cluster = neighbours()
    assert serving(cluster) == frozenset()
    cluster.apply(pod("shop/vpn"), service("shop/vpn", 30, port=53, protocol="UDP")).run()
    start(cluster, "shop/vpn")
    hosts = {dialled: alias.rpartition(":")[0] for dialled, alias in serving(cluster)}
    assert hosts.keys() == {("10.96.0.30", 53), ("fd00:10:96::30", 53), ("0.0.0.0", 30030), ("::", 30030)}
    assert hosts["10.96.0.30", 53] == hosts["0.0.0.0", 30030] == "250.96.0.30"
    for kind, key in list(cluster.api.objects):
        if kind == "EndpointSlice" and key.startswith("shop/vpn"):
            endpoints = cluster.get(kind, key)["endpoints"]
            stopped = [{**endpoint, "conditions": {"ready": False, "serving": False}} for endpoint in endpoints]
            cluster.api.patch(kind, key, {"endpoints": stopped})
    cluster.run()
    assert serving(cluster) == frozenset()
