"""A VPC with `enableBfd` on real nodes with the installed chart, where SB's RBAC checks each status of a session."""

from __future__ import annotations

import sys

import pytest
import pytest_asyncio
from install_harness import IMAGE, ROOT, get
from installed_cluster import installed_cluster
from multus import BINARIES

from tests.support.manifests import apply, custom_resource
from tests.support.traffic import background
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(1200),
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
    pytest.mark.skipif(BINARIES is None, reason="no Multus: kubernetes/build.sh multus"),
]

ROUTER = "172.31.0.1"
EIP = "172.31.0.50"
NEXT_HOPS = {"node1": "172.31.0.41", "node2": "172.31.0.42"}
PATIENCE = 90


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster():
    async with installed_cluster("bfd") as cluster:
        await cluster.lab.kubectl("label", "node", "--all", "ovn.kubernetes.io/external-gw=true")
        await apply(
            cluster.lab,
            custom_resource("ProviderNetwork", "uplink", defaultInterface="eth1"),
            custom_resource("Vlan", "uplink", provider="uplink", id=0),
            custom_resource("Subnet", "external", vlan="uplink", cidrBlock="172.31.0.0/24", gateway=ROUTER),
        )
        yield cluster


async def create_tenant(cluster, *, ecmp):
    await apply(
        cluster.lab,
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}},
        custom_resource("Vpc", "shop", namespaces=["shop"], enableExternal=True, enableBfd=True),
        custom_resource("Subnet", "lan", vpc="shop", cidrBlock="10.45.0.0/24", enableEcmp=ecmp, namespaces=["shop"]),
        custom_resource("OvnEip", "shop", v4Ip=EIP),
        custom_resource("OvnSnatRule", "shop", ovnEip="shop", vpcSubnet="lan"),
    )
    await cluster.output("kubectl get pod -n shop client || kubectl run -n shop client --image=nginx")
    await cluster.output("kubectl wait -n shop --for=condition=Ready pod/client --timeout=120s")


async def has_egress(cluster):
    """Whether five new connections in a row leave with the EIP."""
    loop = "for each in 1 2 3 4 5; do curl -sm2 203.0.113.10; echo; done"
    _, output = await cluster.shell.run(f"kubectl exec -n shop client -- sh -c '{loop}'")
    return output.split() == [EIP] * 5


async def sessions_that_are_up(cluster):
    """Return the chassis of each such session, by its peer."""
    columns = "--format=csv --no-headings --data=bare --columns=dst_ip,chassis_name"
    rows = await cluster.output(f"kubectl ko sbctl {columns} find BFD status=up")
    assert all("," in row for row in rows.split()), rows
    return dict(row.split(",") for row in rows.split())


async def chassis_of(cluster, node):
    return (await get(cluster.lab, "node", node))["metadata"]["annotations"]["ovn.kubernetes.io/chassis"]


async def set_uplink(cluster, node, *, connected):
    """Change a node's uplink at the router, so that the node sees no loss of carrier."""
    words = ("master", "external") if connected else ("nomaster",)
    await cluster.lab.node_exec("fabric", "ip", "link", "set", f"x-{node}", *words)


async def test_the_port_leaves_a_node_without_its_uplink_and_returns(cluster):
    nodes = {await chassis_of(cluster, node): node for node in cluster.lab.node_names}

    async def active_node():
        return nodes.get((await sessions_that_are_up(cluster)).get(ROUTER))

    async def is_active(node):
        return await active_node() == node

    async with background(cluster.lab, "fabric", sys.executable, str(ROOT / "tests/support/bfd_peer.py"), ROUTER):
        await create_tenant(cluster, ecmp=False)
        first = await until(active_node, "the session with the router is up", PATIENCE)
        (second,) = set(nodes.values()) - {first}
        await until(lambda: has_egress(cluster), "egress", PATIENCE)
        for failing, other in ((first, second), (second, first)):
            await set_uplink(cluster, failing, connected=False)
            try:
                await until(lambda other=other: is_active(other), f"the session is up on {other}", PATIENCE)
                await until(lambda: has_egress(cluster), f"egress through {other}", PATIENCE)
            finally:
                await set_uplink(cluster, failing, connected=True)
        await cluster.output("kubectl wait --for=condition=ExternalGateway vpc/shop")
        await cluster.output("kubectl delete ovn-snat-rule/shop namespace/shop subnet/lan vpc/shop --timeout=120s")


async def test_egress_avoids_a_next_hop_that_fails_and_uses_it_again(cluster):
    async def are_up(*nodes):
        return (await sessions_that_are_up(cluster)).keys() == {NEXT_HOPS[node] for node in nodes}

    hops = [custom_resource("OvnEip", node, type="lsp", v4Ip=address) for node, address in NEXT_HOPS.items()]
    await apply(cluster.lab, *hops)
    await create_tenant(cluster, ecmp=True)
    await until(lambda: are_up("node1", "node2"), "both sessions are up", PATIENCE)
    await until(lambda: has_egress(cluster), "egress", PATIENCE)

    (active,) = set((await sessions_that_are_up(cluster)).values())
    gateway, other = ("node1", "node2") if active == await chassis_of(cluster, "node1") else ("node2", "node1")
    await set_uplink(cluster, other, connected=False)
    try:
        await until(lambda: are_up(gateway), f"the session with {other} is down", PATIENCE)
        await until(lambda: has_egress(cluster), f"egress through {gateway}", PATIENCE)
    finally:
        await set_uplink(cluster, other, connected=True)
    await until(lambda: are_up("node1", "node2"), f"the session with {other} is up again", PATIENCE)
    await until(lambda: has_egress(cluster), "egress through both nodes", PATIENCE)
    await cluster.output("kubectl delete ovn-snat-rule/shop namespace/shop subnet/lan vpc/shop --timeout=120s")
    await cluster.output("kubectl delete ovn-eip node1 node2 --timeout=120s")
