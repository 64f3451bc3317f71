"""The chart on real nodes of the version that `OVNBRIDGE_KUBERNETES` selects, and a workstation's controller there."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import sys
from pathlib import Path

import pytest
import pytest_asyncio
from install_harness import IMAGE, NODES, ROOT, bare_nodes, get, helm, rolled_out, webhook_is_called
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubernetes import selected_version
from ovnbridge_lab.lab import kubectl_binary
from ovnbridge_lab.paths import LabPaths

from tests.support.manifests import apply, custom_resource, pod
from tests.support.scenarios.tenant_networks import network, network_class, tenant
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(1200),
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]
SYSTEM = ("-n", "kube-system")
PATIENCE = 180


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with bare_nodes("version") as lab:
        await helm(lab, "install", "kubeadm")
        await rolled_out(lab)
        await webhook_is_called(lab)
        await apply(lab, network_class(egressModes=["Node"], externalSubnet=None))
        yield lab


async def tenant_with_pods(lab, name, nodes=NODES):
    """Order a network, start a pod with the name of each node, and return the pods' addresses."""
    await apply(lab, tenant(name), network(f"{name}/main"))
    wait = ("wait", "-n", name, f"--timeout={PATIENCE}s")
    await lab.kubectl(*wait, "--for=condition=Ready", "tenantnetwork/main", timeout=PATIENCE + 10)
    await lab.kubectl(*wait, "--for=create", "serviceaccount/default")
    container = {"image": "registry.k8s.io/e2e-test-images/busybox:1.37.0-1", "command": ["sleep", "3600"]}
    await apply(lab, *(pod(node, node, namespace=name, container=container) for node in nodes))
    return {one["metadata"]["name"]: one["status"]["podIP"] for one in await lab.wait_pods(name, PATIENCE)}


async def ping(lab, namespace, source, address, seconds=20):
    script = f"for try in $(seq {seconds}); do ping -c 1 -W 1 {address} && break; done; true"
    return "1 packets received" in await lab.kubectl("exec", "-n", namespace, source, "--", "sh", "-c", script)


async def test_the_nodes_have_the_selected_version(lab):
    versions = {node["status"]["nodeInfo"]["kubeletVersion"] for node in (await get(lab, "nodes"))["items"]}
    versions.add(json.loads(await lab.kubectl("get", "--raw", "/version"))["gitVersion"])
    assert {version.partition("-")[0] for version in versions} == {selected_version()}


async def test_a_tenant_network_passes_its_own_packets_only(lab):
    shop, _ = await asyncio.gather(tenant_with_pods(lab, "shop"), tenant_with_pods(lab, "blog", ["node1"]))
    assert all(address.startswith("10.128.") for address in shop.values())
    assert await ping(lab, "shop", "node1", shop["node2"])
    assert await ping(lab, "shop", "node2", shop["node1"])
    assert not await ping(lab, "blog", "node1", shop["node2"], seconds=3)


async def test_a_gateway_outside_its_subnet_is_rejected(lab):
    with pytest.raises(LabError, match=r"spec\.gateway"):
        await apply(lab, custom_resource("Subnet", "wrong", cidrBlock="10.70.0.0/24", gateway="10.71.0.1"))


async def test_an_agent_cannot_write_to_another_node(lab):
    (agent,) = (await get(lab, *SYSTEM, "pods", "-l=app=kube-ovn-cni", "--field-selector=spec.nodeName=node1"))["items"]
    bound = ("--bound-object-kind=Pod", f"--bound-object-name={agent['metadata']['name']}")
    token = await lab.kubectl(*SYSTEM, "create", "token", "kube-ovn-cni", *bound)
    await lab.kubectl("config", "set-credentials", "agent", f"--token={token.strip()}")
    annotate = ("--user=agent", "annotate", "--dry-run=server", "node")
    await lab.kubectl(*annotate, "node1", "a=b")
    with pytest.raises(LabError, match="the agent of node node1 may write to its own Node only"):
        await lab.kubectl(*annotate, "node2", "a=b")


@contextlib.asynccontextmanager
async def local_controller(lab, *arguments):
    """Run the command in the network of the API server's machine. Like kind's host, it is no node but reaches them."""
    target = (await lab.remote.in_machine("central"))[1]
    command = ("nsenter", target, "--net", sys.executable, ROOT / "tools" / "local_controller.py", *arguments)
    path = f"{Path(kubectl_binary()).parent}:{os.environ['PATH']}"
    environment = {"PATH": path, "KUBECONFIG": str(LabPaths(lab.name).nodes_kubeconfig)}
    process = await asyncio.create_subprocess_exec(*command, env=environment, start_new_session=True)
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        await process.wait()


async def status_of(lab, *arguments):
    async with local_controller(lab, *arguments) as process:
        return await process.wait()


async def deployment(lab):
    found = await get(lab, *SYSTEM, "deployment/kube-ovn-controller")
    return found["metadata"]["annotations"], found["spec"]


async def leads(lab, prefix):
    lease = await get(lab, *SYSTEM, "lease/kube-ovn-controller")
    return (lease["spec"].get("holderIdentity") or "").startswith(prefix)


async def protection(lab):
    """Return the load balancers and the port security of each port, which depend on the chart's flags."""
    nbctl = (*SYSTEM, "exec", "ds/ovn-central", "--", "ovn-nbctl", "--format=csv")
    balancers = await lab.kubectl(*nbctl, "--columns=name", "list", "Load_Balancer")
    ports = await lab.kubectl(*nbctl, "--columns=name,port_security", "list", "Logical_Switch_Port")
    return {*balancers.splitlines(), *ports.splitlines()}


async def test_a_local_controller_works_as_the_installed_one_and_gives_way_again(lab):
    installed = await deployment(lab)
    rows = await protection(lab)
    async with local_controller(lab) as process:
        await until(lambda: leads(lab, "local-"), "the local controller leads", PATIENCE)
        addresses = await tenant_with_pods(lab, "local")
        assert await ping(lab, "local", "node1", addresses["node2"])
        now = await protection(lab)
        assert rows <= now
        assert any(row.startswith("node1.local,") and addresses["node1"] in row for row in now)
        os.killpg(process.pid, signal.SIGINT)  # as Ctrl-C does
        assert await process.wait() == 0
    assert await deployment(lab) == installed
    await until(lambda: leads(lab, "kube-ovn-controller-"), "the installed controller leads", PATIENCE)


async def test_the_installed_controller_returns_after_each_failure_of_a_local_one(lab, capfd):
    installed = await deployment(lab)
    assert await status_of(lab, "--ovn-nb-addr=tcp:127.0.0.1:1") == 1
    assert "cannot connect to tcp:127.0.0.1:1" in capfd.readouterr().err
    assert await status_of(lab, "--tenancy=invalid") != 0
    assert "restored" in capfd.readouterr().err
    assert await deployment(lab) == installed

    async def is_stopped():
        return (await deployment(lab))[1]["replicas"] == 0

    async with local_controller(lab):  # it ends with SIGKILL
        await until(is_stopped, "the installed controller is stopped", PATIENCE)
    assert await status_of(lab) == 1
    assert "run this with --restore" in capfd.readouterr().err
    assert await status_of(lab, "--restore") == 0
    assert await deployment(lab) == installed
    await rolled_out(lab)
