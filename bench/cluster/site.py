"""Starts a large cluster: a lab with a few nodes, the bench's API server in place of the lab's, and simulated nodes."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import shutil
from collections.abc import AsyncIterator
from pathlib import Path

from ovnbridge_lab import Lab
from ovnbridge_lab.options import Network

from bench import generate, rest
from bench.cluster.chassis import SimulatedChassis
from bench.cluster.meter import Meter
from bench.cluster.probes import Probes
from bench.cluster.workload import Workload
from bench.generate import Cluster
from bench.ovsdb import LIMIT, Raw
from bench.processes import BenchError
from bench.rest import Address
from bench.stack import Api, Controller, EmbeddedApi, api_server
from ovnbridge.model.resource import NODE

_COMPONENTS = {
    "nb": "nb",
    "northd": "northd",
    "sb": "sb",
    "ovn_controller": "ovn-controller-node1",
    "other_ovn_controller": "ovn-controller-node2",
    "vswitchd": "vswitchd-node1",
    "agent": "cni-node1",
}
_PATIENT = "600000"
"""A probe interval in milliseconds. All daemons share two cores, so each can be silent for a long time."""


@dataclasses.dataclass(slots=True)
class Site:
    """A running cluster without its controller."""

    lab: Lab
    api: Api
    meter: Meter
    workload: Workload
    directory: Path
    chassis: SimulatedChassis

    @contextlib.asynccontextmanager
    async def controller(self, command: str) -> AsyncIterator[Controller]:
        """Run a controller, and wait until the whole chain is idle."""
        run = self.lab.remote.paths.central / "run"
        nb, sb = f"unix:{run}/ovnnb_db.sock", f"unix:{run}/ovnsb_db.sock"
        controller = Controller(command, self.directory, kubeconfig=self.api.kubeconfig, nb=nb, sb=sb)
        controller.start()
        try:
            self.meter.pids["controller"] = controller.child.pid
            await controller.ready(1800)
            await self.meter.settled()
            yield controller
        finally:
            del self.meter.pids["controller"]
            await controller.stop()

    async def openflow_rules(self, node: str = "node1") -> int:
        """Return the number of OpenFlow rules on a real node."""
        bridge = f"unix:{self.lab.remote.paths.node(node)}/run/br-int.mgmt"
        done = await self.lab.node_exec(node, "ovs-ofctl", "-O", "OpenFlow15", "dump-aggregate", bridge, timeout=120)
        return int(done.stdout.rpartition("flow_count=")[2])


@contextlib.asynccontextmanager
async def site(
    cluster: Cluster,
    directory: Path,
    *,
    tuned: bool = True,
    nodes: int = 2,
    network: Network | None = None,
    deadline: float = 0.0,
) -> AsyncIterator[Site]:
    """Start everything but the controller. The agents leave Services to kube-proxy, which does not run.

    With `tuned`, ovn-controller has the chart's settings. Otherwise it has OVN's defaults, as up to release 0.2.0.
    `nodes` is the number of real nodes, and `deadline` the seconds for one step, if the pods do not determine that.
    """
    deadline = deadline or 120 + cluster.pods / 50
    async with contextlib.AsyncExitStack() as stack:
        lab = Lab(nodes=nodes, network=network, cni_args=("--kube-proxy-replacement=false",))
        await stack.enter_async_context(lab)
        real_nodes = await lab.items(NODE)
        for name in ("controller", *(f"cni-{node}" for node in lab.node_names), "api"):
            await lab.component(name).stop()
        await _make_patient(lab)
        if not tuned:
            removal = ("remove", "Open_vSwitch", ".", "external_ids", "ovn-enable-lflow-cache", "ovn-monitor-all")
            for node in lab.node_names:
                await lab.vsctl(node, *removal)
        central = f"/proc/{lab.component('nb').pid}/ns/net"
        api = await stack.enter_async_context(api_server("embedded", directory, central))
        await api.seed(cluster)
        socket = lab.remote.paths.central / "run" / "ovnsb_db.sock"
        southbound = Raw(*await asyncio.open_unix_connection(str(socket), limit=LIMIT))
        stack.callback(southbound.close)
        chassis = SimulatedChassis(southbound)
        await _add_nodes(cluster, Address(api.kubeconfig), chassis, real_nodes)
        stack.callback(asyncio.create_task(chassis.bind()).cancel)
        for node in lab.node_names:
            await lab.component(f"cni-{node}").start()
        pids = {name: lab.component(component).pid or 0 for name, component in _COMPONENTS.items()}
        if not all(pids.values()):
            raise BenchError(f"a daemon of the lab has exited: {pids}")
        assert isinstance(api, EmbeddedApi)
        pids["api"] = api.child.pid
        probes = Probes(lab, Address(api.kubeconfig), deadline)
        stack.callback(probes.close)
        meter = Meter(pids, lab.remote.paths.log("northd"), deadline)
        try:
            workload = Workload(cluster, Address(api.kubeconfig), chassis, probes)
            yield Site(lab, api, meter, workload, directory, chassis)
        except Exception:
            shutil.copytree(lab.remote.paths.logs, directory / "lab-logs")
            raise


async def _make_patient(lab: Lab) -> None:
    await lab.nbctl("set", "NB_Global", ".", f"options:northd_probe_interval={_PATIENT}")
    await lab.sbctl("set-connection", "ptcp:6652", "--", "set", "Connection", ".", f"inactivity_probe={_PATIENT}")
    for node in lab.node_names:
        remote = f'external_ids:ovn-remote="{lab.options.remotes(6652)}"'
        await lab.vsctl(node, "set", "Open_vSwitch", ".", remote, f"external_ids:ovn-remote-probe-interval={_PATIENT}")
    await lab.appctl("central", "ovn-northd", "vlog/set", "inc_proc_eng:file:dbg")


async def _add_nodes(cluster: Cluster, api: Address, chassis: SimulatedChassis, real: list[generate.Object]) -> None:
    """Add the real nodes to the API server, and the simulated ones to SB."""
    nodes = [generate.node(cluster, index) for index in range(cluster.node_count)]
    await chassis.register({one["metadata"]["name"]: one["status"]["addresses"][0]["address"] for one in nodes})
    for index in range(cluster.pods):
        chassis.places[generate.owner(cluster, index)] = generate.node_name(cluster, cluster.draw("node", index))
    async with rest.connection(api) as client:
        for one in real:
            await rest.create(client, "", "v1", "nodes", {**generate.posted(one), "status": one["status"]})
        for one in (*nodes, *real):
            name = one["metadata"]["name"]
            patch = b'{"metadata":{"annotations":{"ovn.kubernetes.io/chassis":"%s"}}}' % name.encode()
            await client.request("PATCH", rest.path("", "v1", "nodes", name=name), patch, rest.MERGE)
