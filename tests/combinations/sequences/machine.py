"""Runs steps in a lab, and compares the packets with the model: during each change, and after it."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
import signal
from pathlib import Path

from ovnbridge_lab.dataplane.places import Place
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubevirt import machine as kubevirt
from ovnbridge_lab.kubevirt.guest import NamespaceGuest
from ovnbridge_lab.kubevirt.launcher import host_netns
from ovnbridge_lab.kubevirt.objects import install
from ovnbridge_lab.processes import SLOWDOWN

from ovnbridge.model.resource import ENDPOINT_SLICE, POD, VIRTUAL_MACHINE
from tests.combinations.commands import Commands
from tests.combinations.sequences import model, objects
from tests.combinations.sequences.model import APPLICATIONS, DAEMON_PORTS, MACHINE, PATHS, PODS, SERVERS, State
from tests.combinations.sequences.sockets import Connection, Server
from tests.support import commands
from tests.support.labs import chart_lab
from tests.support.manifests import apply
from tests.support.waiting import until

_EXAMPLES = Path(__file__).resolve().parents[3] / "examples"
_NODES = {"node1": "172.30.0.101", "node2": "172.30.0.102"}
_OUTSIDE = ("203.0.113.10", 7000)
_SILENCE = 0.4 * SLOWDOWN
_PATIENCE = 15 * SLOWDOWN
_PAUSE_SECONDS = 1.5 * SLOWDOWN
"""Longer than the period of a probe, and shorter than the leader's lease."""


class Machine:
    """A lab in a state of the model, with an open connection on each path that has had one."""

    def __init__(self, lab, tracer):
        self.state = State()
        self._lab = lab
        self._tracer = tracer
        self._servers = {}
        self._places = {}
        self._addresses = {}
        self._held = {}
        self._guests = {}
        self._public = ""
        self._count = 0

    @classmethod
    @contextlib.asynccontextmanager
    async def started(cls, *, compares_tools=False, **options):
        """With `compares_tools`, the flow records and `policy check` must agree with the packets."""
        flags = ["--enable-anp=true", *(["--flow-records=all"] if compares_tools else [])]
        async with contextlib.AsyncExitStack() as stack:
            lab = chart_lab(
                nodes=2, controller_args=flags, cni_args=["--enable-arp-detect-ip-conflict=false"], **options
            )
            await stack.enter_async_context(lab)
            machine = cls(lab, await stack.enter_async_context(Commands.started(lab)) if compares_tools else None)
            stack.push_async_callback(machine._close)
            await machine._install()
            yield machine

    async def _install(self):
        lab = self._lab
        for name in ("outside", *_NODES):
            self._places[name] = Place(await host_netns(lab, name))
        await self._serve("outside", _OUTSIDE[1], "outside")
        await self._start_daemons()
        await lab.apply(_EXAMPLES / "domain-names-lab-crd.yaml")
        await lab.kubectl("label", "node", "--all", "ovn.kubernetes.io/external-gw=true")
        await lab.apply(_EXAMPLES / "network-class.yaml")
        await install(lab, restart=True)
        await apply(lab, *objects.namespaces())
        await apply(lab, *objects.of_state(self.state).values())
        await lab.kubectl("wait", "--for=condition=Ready", "-n", "team", "tenantnetwork/main")
        await lab.kubectl("wait", "--for=condition=Ready", "-n", "team", "publicaddress/public")
        self._public = await lab.kubectl(
            "get", "-n", "team", "publicaddress/public", "-o=jsonpath={.status.addresses[0]}"
        )
        await asyncio.gather(*map(self._start_guest, APPLICATIONS))
        await self._converge()
        if violations := await self._check_at_rest():
            raise AssertionError(violations)

    async def _start_guest(self, space):
        defined = await (await self._lab.client()).create(VIRTUAL_MACHINE, objects.machine(space))
        machine = self._guests[space] = kubevirt.Machine(self._lab, defined, NamespaceGuest())
        await machine.start("node2")
        self._places["guest", space] = Place(machine.guest.netns)
        await self._serve(("guest", space), objects.PORT, MACHINE)

    async def _close(self):
        for connection in self._held.values():
            connection.close()
        for server in self._servers.values():
            server.stop()
        for machine in self._guests.values():
            await machine.stop()

    # -- One step

    async def run(self, step):
        """Make a change, and return the violations."""
        before, after = self.state, model.changes(self.state)[step.change][1]
        violations = []
        async with self._sending(before, after, violations):
            if before.migrations != after.migrations:
                self.state = after
                await self._migrate(step.paused)
            else:
                async with self._paused(step.paused):
                    await self._change(before, after)
            await self._converge()
        violations += await self._check_open_connections(before, after)
        return [*dict.fromkeys(violations), *await self._check_at_rest()]

    @contextlib.asynccontextmanager
    async def _paused(self, component):
        if not component:
            yield
            return
        process = self._lab.component(component).pid
        os.kill(process, signal.SIGSTOP)
        try:
            yield
            await asyncio.sleep(_PAUSE_SECONDS)
        finally:
            os.kill(process, signal.SIGCONT)

    async def _migrate(self, component):
        """The pause begins at the switch-over, because a target cannot start without the controller or its agent."""

        async def pause():
            await ready.wait()
            async with self._paused(component):
                pass

        async def observe(phase):
            if phase == "Running":
                await ready.wait()

        async def migrate(machine):
            source = machine.launcher.name
            await machine.migrate(machine.other_node, observe)
            await self._lab.kubectl("delete", "pod", "-n", machine.namespace, source)

        ready = asyncio.Barrier(1 + len(self._guests))
        await asyncio.gather(pause(), *map(migrate, self._guests.values()))

    async def _change(self, before, after):
        self.state = after
        old, new = objects.of_state(before), objects.of_state(after)
        if gone := [old[key] for key in old.keys() - new.keys()]:
            text = json.dumps({"apiVersion": "v1", "kind": "List", "items": gone})
            await self._lab.kubectl("delete", "--wait=false", "-f", "-", input=text)
        if changed := [one for key, one in new.items() if old.get(key) != one]:
            await self._apply_despite_webhook(changed)
        await self._run_servers()
        if before.daemon_restarts != after.daemon_restarts:
            for key in [key for key in self._servers if key[0] in _NODES]:
                self._servers.pop(key).stop()
            await asyncio.sleep(2 * _PAUSE_SECONDS)  # The kubelet tries a waiting pod again meanwhile.
            await self._start_daemons()

    async def _apply_despite_webhook(self, changed):
        """The webhook rejects a forbidden import or port. It admits everything while it is down."""
        try:
            await apply(self._lab, *changed)
        except LabError:
            await self._lab.component("webhook").stop()
            await apply(self._lab, *changed)
            await self._lab.component("webhook").start()

    async def _converge(self):
        async def has_its_pods():
            await self._run_servers()
            listed = await self._lab.items(POD)
            metadata = [(pod["metadata"], pod) for pod in listed if pod["metadata"]["namespace"] != "kube-system"]
            pods = {
                f"{meta['namespace']}/{self._known_as(meta['namespace'], meta['name'])}": pod for meta, pod in metadata
            }
            machines = (f"{space}/{MACHINE}" for space in APPLICATIONS)
            wanted = dict.fromkeys((*objects.CLIENTS, *machines), True) | self._server_pods()
            self._addresses = {key: pod["status"].get("podIP") for key, pod in pods.items()}
            return pods.keys() - {"importer/squatter"} == wanted.keys() and all(
                _is_ready(pods[key]) == is_ready for key, is_ready in wanted.items()
            )

        await until(has_its_pods, "the pods are as the model has them", 60)
        await until(self._has_its_slices, "the EndpointSlices are as the model has them", 60)
        await self._run_servers()
        await self._lab.settle()
        if self._lab.options.kube_proxy != "none":
            await until(self._has_kube_proxy_written, "kube-proxy has written its rules", 60)

    async def _has_kube_proxy_written(self):
        for node in _NODES:
            metrics = (
                await self._lab.node_exec(node, "curl", "-s", "--noproxy", "*", "127.0.0.1:10249/metrics")
            ).stdout
            queued, written = (
                float(re.search(rf'rules_last_{name}timestamp_seconds{{ip_family="IPv4"}} (\S+)', metrics)[1])
                for name in ("queued_", "")
            )
            if written < queued:
                return False
        return True

    def _known_as(self, space, pod):
        return MACHINE if space in self._guests and pod == self._guests[space].launcher.name else pod

    async def _has_its_slices(self):
        """`settle` waits for ovnbridge, and not for Kubernetes' own controllers."""
        state = self.state
        found = {
            (
                one["metadata"]["namespace"],
                one["metadata"]["labels"]["kubernetes.io/service-name"],
                self._known_as(one["metadata"]["namespace"], endpoint["targetRef"]["name"]),
                endpoint["conditions"]["ready"],
                len(one["ports"]),
            )
            for one in await self._lab.items(ENDPOINT_SLICE)
            if one["metadata"]["namespace"] in APPLICATIONS
            for endpoint in one.get("endpoints") or ()
        }
        wanted = (state.pod_of(state.selected), state.selected not in state.unready, 1 + state.has_second_port)
        return found == {(space, name, *wanted) for space in APPLICATIONS for name in ("web", "members")}

    # -- Servers

    def _server_pods(self):
        """Return whether each server's pod is ready."""
        state = self.state
        return {
            f"{space}/{state.pod_of(colour)}": colour not in state.unready for space in APPLICATIONS for colour in PODS
        }

    async def _run_servers(self):
        for key, sandbox in (await self._lab.remote.sandboxes()).items():
            self._places[key] = Place(f"/proc/{self._lab.remote.supervisor}/root{Path('/run/netns', sandbox['netns'])}")
        wanted = {(key, objects.PORT) for key in self._server_pods()}
        wanted |= {(key, objects.PROBE_PORT) for key, is_ready in self._server_pods().items() if is_ready}
        for key in [key for key in self._servers if "/" in key[0] and key not in wanted]:
            self._servers.pop(key).stop()
        for key, port in wanted - self._servers.keys():
            if key in self._places:
                await self._serve(key, port, key.partition("/")[2])

    async def _start_daemons(self):
        for node in _NODES:
            for name, port in DAEMON_PORTS.items():
                await self._serve(node, port, name)

    async def _serve(self, place, port, name):
        self._servers[place, port] = await Server(self._places[place], port, name).start()

    # -- Clients

    def _address(self, path):
        if path.target == "cluster-ip":
            return objects.CLUSTER_IPS[path.application], objects.PORT
        if path.target == "node-port":
            return _NODES["node1"], objects.NODE_PORTS[path.application]
        if path.target == "public":
            return self._public, objects.PORT
        if path.target in SERVERS:
            return self._addresses.get(f"{path.application}/{self.state.pod_of(path.target)}"), objects.PORT
        if path.target == "outside":
            return _OUTSIDE
        return _NODES["node1" if path.client == "outside" else "node2"], DAEMON_PORTS[path.target]

    async def _connect(self, path, seconds=_SILENCE):
        connection = Connection(self._places[path.client])
        address = self._address(path)
        try:
            return await connection.open(address, seconds) if address[0] else connection
        except asyncio.CancelledError:
            connection.close()
            raise

    @contextlib.asynccontextmanager
    async def _sending(self, before, after, violations):
        """Keep the open connections busy, and keep trying the paths that are forbidden in both states."""

        async def try_forbidden(path):
            while True:
                connection = await self._connect(path)
                connection.close()
                if connection.server:
                    violations.append(f"admitted in between: {path}, by {connection.server}")
                await asyncio.sleep(0.05)

        async def keep_busy():
            while True:
                for connection in self._held.values():
                    connection.send()
                await asyncio.sleep(0.2)

        forbidden = [
            path for path in PATHS if not (model.is_permitted(before, path) or model.is_permitted(after, path))
        ]
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(work) for work in (keep_busy(), *map(try_forbidden, forbidden))]
            yield
            for task in tasks:
                task.cancel()

    # -- Checks

    async def _check_open_connections(self, before, after):
        async def violation(path, server):
            connection = self._held[path, server]
            if model.survives(before, after, path, server):
                if await connection.ask(_PATIENCE):
                    return ""
                found = f"an open connection has ended: {path}, with {server}: {connection.failure}"
            else:
                is_open = not model.is_permitted(after, path) and await connection.ask(_SILENCE)
                found = f"a forbidden connection stays open: {path}" if is_open else ""
            self._held.pop((path, server)).close()
            return found

        return list(filter(None, await asyncio.gather(*(violation(*key) for key in list(self._held)))))

    async def _check_at_rest(self):
        connections = dict(zip(PATHS, await asyncio.gather(*map(self._connect_at_rest, PATHS)), strict=True))
        violations = []
        for path, connection in connections.items():
            wanted = model.answer(self.state, path)
            if connection.server != wanted:
                violations.append(
                    f"at rest: {path} reaches {connection.server or 'nobody'}, and not {wanted or 'nobody'}"
                )
            if wanted and connection.server == wanted and (path, wanted) not in self._held:
                self._held[path, wanted] = connection
            else:
                connection.close()
        return violations + (await self._check_tools(connections) if self._tracer else [])

    async def _connect_at_rest(self, path):
        """A forbidden path gets one try. A permitted one may need a neighbour's address first."""
        wanted = model.answer(self.state, path)
        deadline = asyncio.get_running_loop().time() + _PATIENCE
        while True:
            connection = await self._connect(path, 5 * _SILENCE if wanted else _SILENCE)
            if not wanted or connection.server or asyncio.get_running_loop().time() > deadline:
                return connection
            connection.close()
            await asyncio.sleep(0.2)

    async def _check_tools(self, connections):
        """The records have each pod's connection. `policy check` is slow, so it gets some of them in turn."""
        of_pods = {
            path: connection
            for path, connection in connections.items()
            if "/" in path.client and model.has_verdict(self.state, path)
        }
        violations = []
        for _ in range(2):
            self._count += 1
            path = list(of_pods)[self._count * 7 % len(of_pods)]
            host, port = self._address(path)
            checked = await self._tracer.run("policy", "check", path.client, host, str(port))
            if checked.get("allowed") != bool(of_pods[path].server):
                violations.append(f"policy check disagrees: {path}: {checked}")

        async def disagreeing():
            done = await commands.command(
                self._lab, "flows", "--output=json", "--verdict=dropped", "--since=20s", "--last=20000"
            )
            sources = (json.loads(line)["source"] for line in done.stdout.splitlines())
            dropped = {(f"{source.get('namespace')}/{source.get('pod')}", source.get("port")) for source in sources}
            return [
                path
                for path, connection in of_pods.items()
                if ((path.client, connection.source_port) in dropped) == bool(connection.server)
            ]

        async def agree():
            return not await disagreeing()

        with contextlib.suppress(TimeoutError):
            await until(agree, "the records have the drops", 6)
            return violations
        return violations + [f"the flow records disagree: {path}" for path in await disagreeing()]


def _is_ready(pod):
    conditions = pod["status"].get("conditions") or ()
    is_ready = any(condition["type"] == "Ready" and condition["status"] == "True" for condition in conditions)
    return is_ready if pod["status"].get("podIP") else None
