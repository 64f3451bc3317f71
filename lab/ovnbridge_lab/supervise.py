"""The supervisor, the one long-lived process of a lab. `launch` starts it in private mount and pid namespaces.

It starts the lab in phases, reports each to the launcher as a line of JSON on stdout, and serves the control socket. It
exits if its stdin closes before the launcher has written `detach`. However it exits, process 1 of the namespace kills
the remaining processes and removes the directory, and the kernel frees the rest.
"""

from __future__ import annotations

import asyncio
import os
import resource as limits
import signal
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import msgspec
import structlog

from ovnbridge.model.resource import POD
from ovnbridge_lab import accounts, bgp, idle, leaf, machine, outside, power, role_processes, webhook
from ovnbridge_lab.client import Client
from ovnbridge_lab.cluster import Cluster, RealCluster
from ovnbridge_lab.control import ControlServer
from ovnbridge_lab.embedded import API, EmbeddedCluster
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.informer import Informer, Informers
from ovnbridge_lab.kubelet.environment import NodeEnvironment
from ovnbridge_lab.kubelet.kubelet import Kubelet
from ovnbridge_lab.namespaces import Namespaces
from ovnbridge_lab.nodes.fleet import RealNodes
from ovnbridge_lab.objects import create_objects
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.ovn import Daemons
from ovnbridge_lab.paths import LabPaths
from ovnbridge_lab.processes import SLOWDOWN, Component, wait_ready
from ovnbridge_lab.reach import reach
from ovnbridge_lab.supervised_ovn import SupervisedOvn
from ovnbridge_lab.tasks import Tasks
from ovnbridge_lab.workloads import start_workloads
from ovnbridge_lab.workloads.names import ServiceNames

_ROLES_TIMEOUT = 60.0 * SLOWDOWN


class Supervisor:
    """Starts and controls all components of one lab."""

    def __init__(self, options: LabOptions, paths: LabPaths) -> None:
        self._options = options
        self._paths = paths
        self._components: dict[str, Component] = {}
        self._holders: dict[str, machine.Holder] = {}
        self._pod_root: machine.Holder | None = None
        self._kubelets: dict[str, Kubelet] = {}
        self._real_nodes: RealNodes | None = None
        self._client: Client | None = None
        self._pods: Informer | None = None
        self._cluster: Cluster | None = None
        self._supervised: SupervisedOvn | None = None
        self._namespaces = Namespaces()
        self._outside = outside.Outside(options, self._namespaces)
        self._leaf = leaf.Leaf(options, paths, self._namespaces)
        self._tasks = Tasks()
        self._phases: dict[str, float] = {}
        self._control = ControlServer(self, paths.control, refresh_pods=self._refresh_pods, idle=self.wait_until_idle)
        self._ready = False

    async def up(self) -> None:
        """Start all components in dependency order. Independent ones start concurrently."""
        started = time.monotonic()
        options, paths = self._options, self._paths
        for directory in (paths.logs, *(paths.cni_configuration(name) for name in options.node_names)):
            directory.mkdir(parents=True)
        for name in options.node_names:
            paths.cni_binaries(name).mkdir(parents=True)
        await self._control.start()
        daemons = Daemons(options, paths, self._register)
        if options.supervised:
            self._supervised = SupervisedOvn(options, paths, daemons, self._register)
        machine.raise_neighbour_limits()
        async with self._phase("machines"):
            if options.real_nodes:
                self._real_nodes = RealNodes(options, paths, self._namespaces, self._register)
            await asyncio.gather(machine.build_fabric(options), daemons.prepare())
            names = (machine.FABRIC, machine.OUTSIDE, machine.CENTRAL, *options.node_names)
            *holders, self._pod_root = await asyncio.gather(
                *(self._start_machine(name) for name in names), machine.start_pod_root()
            )
            self._holders = dict(zip(names, holders, strict=True))
            await machine.address_machines(options, self._holders)
            await outside.wire(options, self._holders[machine.OUTSIDE])
            await self._outside.start()
            if options.evpn:
                self._holders |= await self._leaf.start()
        self._cluster = self._make_cluster()
        await asyncio.gather(self._kubernetes(self._cluster), self._central(daemons), self._nodes(daemons))
        if self._real_nodes is not None:
            await self._containers(self._real_nodes)
        else:
            await self._roles()
        self._phases["total"] = time.monotonic() - started
        self._ready = True

    async def _start_machine(self, name: str) -> machine.Holder:
        if self._real_nodes is not None and name in self._options.node_names:
            return await self._real_nodes.start_machine(name)
        return await machine.start_machine(name, self._paths.node(name))

    def _make_cluster(self) -> Cluster:
        central = self._holders[machine.CENTRAL]
        if self._options.kubernetes == "real":
            return RealCluster(self._options, self._paths, central, self._namespaces, self._tasks)
        return EmbeddedCluster(self._options, self._paths, self._namespaces)

    async def _kubernetes(self, cluster: Cluster) -> None:
        async with self._phase("kubernetes"):
            await cluster.start()
        async with self._phase("objects"):
            kubeconfig = self._paths.kubeconfig
            if self._options.chart_defaults:
                accounts.write_kubeconfigs(self._options, self._paths)
                if cluster.stand_ins:
                    kubeconfig = accounts.write_stand_ins_kubeconfig(self._paths)
            client = await Client(kubeconfig, "ovnbridge-lab").__aenter__()
            if self._options.ovn != "none":
                await create_objects(client, self._options)
            if self._options.supervised:
                await accounts.create_from_manifest(client)
        informers = Informers(client)
        self._client, self._pods = client, informers[POD]
        if self._real_nodes is None:
            for number, name in enumerate(self._options.node_names, 1):
                self._kubelets[name] = self._kubelet(number, name, informers)
        if cluster.stand_ins:
            start_workloads(informers, self._tasks)
        assert self._pod_root is not None
        names = ServiceNames(informers, Path(f"/proc/{self._pod_root.pid}/root/etc/hosts"))
        self._tasks.start(names.name, names.run())
        for resource, informer in informers.all.items():
            self._tasks.start(f"informer-{resource.plural}", informer.run())
        await informers.wait_synced()

    def _kubelet(self, number: int, name: str, informers: Informers) -> Kubelet:
        assert self._pod_root is not None
        environment = NodeEnvironment(
            name=name,
            addresses=self._options.node_addresses(number),
            holder=self._holders[name],
            pod_root=self._pod_root,
            cni_configuration=self._paths.cni_configuration(name),
            cni_binaries=self._paths.cni_binaries(name),
            logs=self._paths.logs,
            namespaces=self._namespaces,
        )
        return Kubelet(environment, informers, self._tasks)

    async def _containers(self, nodes: RealNodes) -> None:
        """Start the kubelets, then the roles, then wait for both. A node gets its network only after it registers."""
        assert isinstance(self._cluster, RealCluster)
        assert self._client is not None
        async with self._phase("kubelets"):
            await nodes.start(self._cluster)
            await nodes.create_dns(self._client)
        await self._roles()
        async with self._phase("ready"):
            await nodes.wait(self._client)
            if self._options.ovn != "none" and self._options.controller and self._options.cni:
                await nodes.wait_dns(self._client)

    async def _central(self, daemons: Daemons) -> None:
        if self._options.ovn == "none":
            return
        async with self._phase("central"):
            await (self._supervised or daemons).start_central(self._holders[machine.CENTRAL])

    async def _nodes(self, daemons: Daemons) -> None:
        if self._options.ovn == "none":
            await machine.address_bare_nodes(self._options)
            return
        start = daemons.start_node if self._supervised is None else self._supervised.start_switch
        async with self._phase("nodes"):
            await asyncio.gather(
                *(start(name, number, self._holders[name]) for number, name in enumerate(self._options.node_names, 1))
            )

    async def _roles(self) -> None:
        options, paths = self._options, self._paths
        roles = []
        if options.controller and options.ovn != "none":
            roles.append(role_processes.controller(options, paths, self._holders[machine.CENTRAL]))
        if options.cni and options.ovn != "none":
            for number, name in enumerate(options.node_names, 1):
                roles.append(role_processes.node_agent(options, paths, name, number, self._holders[name]))
        roles += await self._bgp()
        has_webhook = options.chart_defaults and options.webhook
        if has_webhook:
            assert self._client is not None
            await webhook.register(self._client, role_processes.network_flags(options))
            roles.append(role_processes.webhook_process(options, paths, self._holders[machine.CENTRAL]))
        if not roles:
            return
        async with self._phase("roles"):
            await asyncio.gather(*(self._register(role).start() for role in roles))
            if self._supervised is not None:
                await self._connect_ovn(self._supervised)
            await wait_ready(lambda: self._missing_agents(roles), _ROLES_TIMEOUT, self._paths.logs)
            if has_webhook:
                await wait_ready(self._missing_webhook, _ROLES_TIMEOUT, self._paths.logs)

    async def _bgp(self) -> list[Component]:
        """Return the speakers and their router. An EVPN leaf is started here, because it is configured once it runs."""
        options, paths = self._options, self._paths
        components = list(bgp.router(options, paths, self._holders[machine.FABRIC])) if options.bgp else []
        if options.evpn:
            await self._leaf.start_routing(self._holders, self._register)
        if (options.bgp or options.evpn) and options.ovn != "none":
            for number, name in enumerate(options.node_names, 1):
                components.append(role_processes.speaker(options, paths, name, number, self._holders[name]))
        return components

    async def _connect_ovn(self, ovn: SupervisedOvn) -> None:
        """Wait for the controller's certificates, and for the databases. Then start each ovn-controller."""

        async def missing_certificates() -> list[str]:
            assert self._client is not None
            self._check_running()
            return [] if await ovn.mount_certificates(self._client) else ["the databases' certificates"]

        async def missing_databases() -> list[str]:
            self._check_running()
            return await ovn.missing_databases(self._holders[machine.CENTRAL])

        await wait_ready(missing_certificates, _ROLES_TIMEOUT, self._paths.logs)
        await wait_ready(missing_databases, _ROLES_TIMEOUT, self._paths.logs)
        await asyncio.gather(*(ovn.start_controller(node, self._holders[node]) for node in self._options.node_names))

    def _check_running(self) -> None:
        for name in ("controller", "nb", "sb", "relay", "northd"):
            component = self._components.get(name)
            if component is not None and component.pid is None:
                raise component.exit_error()

    async def _missing_webhook(self) -> list[str]:
        assert self._client is not None
        return [] if await webhook.is_called(self._client) else ["webhook"]

    async def _missing_agents(self, roles: list[Component]) -> list[str]:
        for role in roles:
            if role.pid is None:
                raise role.exit_error()
        nodes = self._options.node_names if self._options.cni and self._options.ovn != "none" else ()
        return [f"cni-{n}" for n in nodes if not await role_processes.serves_pods(self._options, self._paths, n)]

    def _register(self, component: Component) -> Component:
        component.fork_server = self._options.fork_server
        self._components[component.name] = component
        return component

    @asynccontextmanager
    async def _phase(self, name: str) -> AsyncIterator[None]:
        started = time.monotonic()
        yield
        self._phases[name] = time.monotonic() - started
        say({"phase": name, "seconds": round(self._phases[name], 3)})

    def status(self) -> dict[str, Any]:
        processes = self._cluster.components() if self._cluster is not None else {}
        components = [
            {"name": component.name, "pid": component.pid, "state": component.state}
            for component in self._components.values()
        ]
        components += [
            {"name": name, "pid": pid, "state": "running" if pid is not None else "ended"}
            for name, pid in processes.items()
        ]
        return {
            "name": self._options.name,
            "ready": self._ready,
            "options": msgspec.to_builtins(self._options),
            "phases": self._phases,
            "components": components,
            "holders": {name: holder.pid for name, holder in self._holders.items()},
            "pod_root": self._pod_root.pid if self._pod_root is not None else None,
            "failures": self._tasks.failures,
        }

    async def _refresh_pods(self) -> None:
        """A real kubelet reports to the API server, so a client can see a ready pod before this process does."""
        if self._real_nodes is not None and self._pods is not None:
            await self._pods.refresh()

    def sandboxes(self) -> dict[str, Any]:
        if self._real_nodes is not None and self._pods is not None:
            return self._real_nodes.sandboxes(self._pods.objects.values())
        return {pod: sandbox for kubelet in self._kubelets.values() for pod, sandbox in kubelet.sandboxes().items()}

    def words(self) -> dict[str, list[str]]:
        return {pod: words for kubelet in self._kubelets.values() for pod, words in kubelet.words().items()}

    async def component(self, name: str, action: str, number: int) -> None:
        if action in {"power-off", "power-on"}:
            await power.switch(self._options, self._components, self._holders, name, on=action == "power-on")
            return
        if action not in {"kill", "start", "stop", "restart"}:
            raise LabError(f"unknown action {action}")
        if action == "restart":
            await self.component(name, "stop", number)
            await self.component(name, "start", number)
            return
        component = self._components.get(name)
        if component is None:
            if self._cluster is None or name not in self._cluster.components():
                raise LabError(f"no component {name}")
            await self._cluster.act(name, action)
        elif action == "kill":
            await component.kill(number)
        elif action == "start":
            await component.start()
        else:
            await component.stop()

    async def reach(self, sources: list[str], targets: list[str], port: int | None) -> dict[str, list[str]]:
        return await reach(self._namespaces, sources, targets, port)

    async def wait_until_idle(self) -> dict[str, int]:
        """Return how often each role has written to OVSDB, and all clients to the API server, once they are idle."""
        writes = await idle.wait_until_idle(self._options, self._components)
        if isinstance(self._cluster, EmbeddedCluster):
            writes[API] = self._cluster.writes()
        return writes

    async def api(self, action: str, arguments: dict[str, Any]) -> Any:
        if self._cluster is None:
            raise LabError("the API server is not up yet")
        return await self._cluster.control(action, arguments)


def say(value: dict[str, Any]) -> None:
    """Write one line of JSON to the launcher. After `detach`, it goes to the log."""
    try:
        os.write(1, msgspec.json.encode(value) + b"\n")
    except BrokenPipeError:
        pass


async def _launcher(detached: asyncio.Event, ended: asyncio.Event, log: Path) -> None:
    """Wait until the launcher writes `detach` or closes the pipe."""
    reader = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    if await reader.readline() == b"detach\n":
        with log.open("ab") as file:
            os.dup2(file.fileno(), 1)
        detached.set()
        return
    ended.set()


async def supervise(options: LabOptions, paths: LabPaths) -> None:
    """Run one lab until a signal arrives or the launcher exits."""
    ended, detached = asyncio.Event(), asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        loop.add_signal_handler(number, ended.set)
    supervisor = Supervisor(options, paths)
    watcher = asyncio.create_task(_launcher(detached, ended, paths.directory / "supervisor.log"))
    end = asyncio.create_task(ended.wait())
    up = asyncio.create_task(supervisor.up())
    await asyncio.wait({up, end}, return_when=asyncio.FIRST_COMPLETED)
    if up.done():
        error = up.exception()
        if error is None:
            say({"ready": True})
            await end
        else:
            structlog.get_logger().error("up_failed", exc_info=error)
            say({"error": str(error) if isinstance(error, LabError) else f"{type(error).__name__}: {error}"})
    watcher.cancel()


def main() -> None:
    """Run `python -m ovnbridge_lab.supervise NAME LOCK_DESCRIPTOR`, in the namespaces that `launch` created."""
    paths = LabPaths(sys.argv[1])
    os.set_inheritable(int(sys.argv[2]), False)
    options = msgspec.json.decode(paths.options.read_bytes(), type=LabOptions)
    # Each stand-in server needs at least one socket.
    hard = limits.getrlimit(limits.RLIMIT_NOFILE)[1]
    limits.setrlimit(limits.RLIMIT_NOFILE, (hard, hard))
    structlog.configure(logger_factory=structlog.PrintLoggerFactory(file=sys.stderr))
    if sys.version_info < (3, 12):
        # The default of 3.11 is a thread for each child process.
        asyncio.set_child_watcher(asyncio.PidfdChildWatcher())
    asyncio.run(_until_end(options, paths))


async def _until_end(options: LabOptions, paths: LabPaths) -> None:
    await supervise(options, paths)
    # No cleanup is needed: process 1 of the namespace does it, however the supervisor exits.
    os._exit(0)


if __name__ == "__main__":
    main()
