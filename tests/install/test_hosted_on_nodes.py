"""Two labs with real nodes: one hosts OVN's databases, and the other is the tenant cluster that uses them."""

from __future__ import annotations

import json
import re

import pytest
from install_harness import IMAGE, NODES, SERVICES, bare_nodes, get, helm, pods_reach_each_other, rolled_out
from ovnbridge_lab.options import Network
from ovnbridge_lab.processes import run

from tests.support.chart import CHART, HELM
from tests.support.labs import chart_lab, join_underlays
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.asyncio,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]
NAMESPACE = "tenant-red"
MANAGEMENT_NETWORK = Network(underlay="172.40.0.0/24", external="172.41.0.0/24", outside="203.0.114.0/24")
HOST_NAME = "ovn.management.test"
PINGS = 20


async def provide_volumes(management, count):
    """Create volumes in a directory that both nodes have, as they would have a volume of network storage."""
    for number in range(count):
        source = {"path": str(management.directory / f"volume-{number}"), "type": "DirectoryOrCreate"}
        spec = {"capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": source}
        volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"v{number}"}, "spec": spec}
        await management.apply(json.dumps(volume))


async def install_databases(management, command, values):
    await run(
        *(str(HELM), command, "red", str(CHART), "-n", NAMESPACE, "--kubeconfig", str(management.kubeconfig)),
        *("--set=installMode=controlPlaneOnly", f"--set=ipv4.SVC_CIDR={SERVICES}", *values),
    )


async def tls_data(lab, namespace):
    return (await get(lab, "-n", namespace, "secret", "kube-ovn-tls"))["data"]


async def node_ports(management):
    services = (await get(management, "-n", NAMESPACE, "service", "ovn-nb", "ovn-sb"))["items"]
    return {port["name"]: port["nodePort"] for service in services for port in service["spec"]["ports"]}


async def leader(management):
    """Return the Ready pod that leads NB, or None."""
    for pod in (await get(management, "-n", NAMESPACE, "pod", "-l", "ovn-nb-leader=true"))["items"]:
        is_ready = any(c["type"] == "Ready" and c["status"] == "True" for c in pod["status"].get("conditions", ()))
        if is_ready and "deletionTimestamp" not in pod["metadata"]:
            return pod
    return None


async def nbctl(management, *words):
    pod = await until(lambda: leader(management), "a leader of NB", timeout=180)
    name = pod["metadata"]["name"]
    return await management.kubectl("-n", NAMESPACE, "exec", name, "-c", "nb", "--", "ovn-nbctl", *words)


async def lost_pings(tenant):
    address = (await get(tenant, "pod", "first-node2"))["status"]["podIP"]
    output = await tenant.kubectl("exec", "first-node1", "--", "ping", f"-c{PINGS}", "-i0.2", "-W10", address)
    return PINGS - int(re.search(r"(\d+) (?:packets )?received", output)[1])


def single_server(ports):
    endpoints = [f"--set=externalOvnCentral.{kind}Endpoint={HOST_NAME}" for kind in ("nb", "sb")]
    numbers = [f"--set=externalOvnCentral.{kind}Port={ports[f'ovn-{kind}']}" for kind in ("nb", "sb")]
    return [*endpoints, *numbers, f"--set=ovnbridge.relayPort={ports['nodes']}"]


def raft_members(ports):
    remotes = [f"--set=ovn-central.hcp.{kind}Address=ssl:{HOST_NAME}:{ports[f'ovn-{kind}']}" for kind in ("nb", "sb")]
    return ["--set=ovn-central.hcp.enabled=true", *remotes]


@pytest.mark.parametrize(
    ("management_values", "workload", "tenant_values"),
    [
        (["--set=OVN_CENTRAL_MODE=single,ovn-central.service.type=NodePort"], "deployment", single_server),
        ([f"--set=ovn-central.hcp.enabled=true,ovn-central.hcp.namespace={NAMESPACE}"], "statefulset", raft_members),
    ],
    ids=["single", "hcp"],
)
async def test_tenant_pods_keep_their_network_while_the_database_pod_moves(management_values, workload, tenant_values):
    options = {"kubernetes": "real", "nodes_run": "containers", "kube_proxy": "nftables"}
    async with (
        chart_lab("hosted-host", nodes=2, network=MANAGEMENT_NETWORK, **options) as management,
        bare_nodes("hosted-tenant") as tenant,
    ):
        await join_underlays({"east": management, "west": tenant})
        await management.load_images(IMAGE)
        await management.kubectl("create", "namespace", NAMESPACE)
        await provide_volumes(management, 3)
        await install_databases(management, "install", management_values)
        rollout = ("-n", NAMESPACE, "rollout", "status", f"{workload}/ovn-central", "--timeout=300s")
        await management.kubectl(*rollout, timeout=310)

        data = await tls_data(management, NAMESPACE)
        await install_databases(management, "upgrade", management_values)
        assert await tls_data(management, NAMESPACE) == data, "an upgrade must keep the copies valid"
        metadata = {"name": "kube-ovn-tls", "namespace": "kube-system"}
        await tenant.apply(json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data}))

        # The tenant's API server is hosted too, so no node has the label of a control plane.
        await tenant.kubectl("label", "node", "node1", "node-role.kubernetes.io/control-plane-")
        address = management.options.node_addresses(1)[0]
        for node in NODES:
            await tenant.node_exec(node, "sh", "-c", f"echo {address} {HOST_NAME} >> /etc/hosts")
        values = tenant_values(await node_ports(management))
        await helm(tenant, "install", "kubeadm", "--set=installMode=dataPlaneOnly", *values)
        await rolled_out(tenant)
        await pods_reach_each_other(tenant, "first", "10.16.")
        assert await tls_data(tenant, "kube-system") == data

        # No controller would write this key again, so it shows that the data moves with the pod.
        await nbctl(management, "set", "NB_Global", ".", "external_ids:written=before")
        before = await leader(management)
        await management.kubectl("cordon", before["spec"]["nodeName"])
        await management.kubectl("-n", NAMESPACE, "delete", "pod", before["metadata"]["name"], "--wait=false")

        async def has_moved():
            assert await lost_pings(tenant) == 0
            pods = (await get(management, "-n", NAMESPACE, "pod"))["items"]
            is_gone = all(pod["metadata"]["uid"] != before["metadata"]["uid"] for pod in pods)
            return is_gone and await leader(management)

        await until(has_moved, "a new database pod", timeout=300)
        await management.kubectl(*rollout, timeout=310)
        pods = (await get(management, "-n", NAMESPACE, "pod"))["items"]
        newest = max(pods, key=lambda pod: pod["metadata"]["creationTimestamp"])
        assert newest["spec"]["nodeName"] != before["spec"]["nodeName"]
        assert (await nbctl(management, "get", "NB_Global", ".", "external_ids:written")).strip() == "before"
        await pods_reach_each_other(tenant, "second", "10.16.")
        assert await lost_pings(tenant) == 0
        in_controller = ("-n", "kube-system", "exec", "deploy/kube-ovn-controller", "--")
        report = await tenant.kubectl(*in_controller, "sh", "-c", "ovnbridge status || true", timeout=120)
        assert "node agents" in report
        assert "no pod exists" not in report
