"""`Lab`, the Python interface to a lab, for the cluster tests and the command line."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import time
import uuid
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Any, Self

import msgspec

from ovnbridge.model.resource import EVENT, POD, Resource
from ovnbridge_lab import flows
from ovnbridge_lab import kubernetes as control_plane
from ovnbridge_lab.client import Client, Object
from ovnbridge_lab.complaints import Complaints
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.launch import Launcher
from ovnbridge_lab.matrix import Matrix
from ovnbridge_lab.nodes import archive as archives
from ovnbridge_lab.nodes.layout import Layout
from ovnbridge_lab.nodes.node import find_node_binaries
from ovnbridge_lab.options import DEFAULT_DATAPATH, LabOptions, Network
from ovnbridge_lab.ovn import file_stem, runs_under_supervisors
from ovnbridge_lab.paths import LabPaths
from ovnbridge_lab.processes import SLOWDOWN, Completed, complete
from ovnbridge_lab.remote import Remote

if TYPE_CHECKING:
    from ovnbridge.kube.connection import Connection

_KUBECTL_TIMEOUT = 120.0
_PULL_TIMEOUT = 600.0
_CLIENT_TIMEOUT = f"{20 * SLOWDOWN:.0f}"
_POLL = 0.05
_WORD_OF_WAIT = re.compile(r"wait|--all|--(for|timeout)=.*")
_FLOW_MAPPING = re.compile(r"\s*\{\s*\w")
"""The start of YAML such as `{kind: Pod}`. Without a `---` before it, kubectl 1.32 reads it as JSON and fails."""


class ComponentHandle:
    """One daemon of a running lab."""

    def __init__(self, remote: Remote, name: str) -> None:
        self._remote = remote
        self.name = name

    async def kill(self, number: int = 9) -> None:
        await self._act("kill", signal=int(number))

    async def start(self) -> None:
        await self._act("start")

    async def stop(self) -> None:
        await self._act("stop")

    async def restart(self) -> None:
        await self._act("restart")

    @property
    def pid(self) -> int | None:
        """The pid in the caller's pid namespace, while it runs."""
        inner = self._entry()["pid"]
        return None if inner is None else self._remote.outer_pid(inner)

    @property
    def state(self) -> str:
        """`running`, or a description of how it exited."""
        return str(self._entry()["state"])

    async def _act(self, action: str, **arguments: int) -> None:
        await self._remote.ask(f"/components/{self.name}/{action}", arguments)

    def _entry(self) -> dict[str, Any]:
        for entry in self._remote.status_now()["components"]:
            if entry["name"] == self.name:
                return dict(entry)
        raise LabError(f"no component {self.name}")


class Lab:
    """One lab. `async with Lab(...)` starts and stops one; `Lab.attach(name)` connects to a running one."""

    def __init__(
        self,
        name: str | None = None,
        *,
        nodes: int = 3,
        ovn: str = "central",
        kubernetes: str = "embedded",
        ovs_root: str | Path | None = None,
        controller_args: Sequence[str] = (),
        cni_args: Sequence[str] = (),
        controller: bool = True,
        cni: bool = True,
        nodes_run: str = "stand-ins",
        kube_proxy: str = "none",
        api_server_args: Sequence[str] = (),
        network: Network | None = None,
        datapath: str = DEFAULT_DATAPATH,
        tunnel: str = "geneve",
        bgp: bool = False,
        chart_defaults: bool = False,
        webhook: bool = True,
        supervisors: bool = True,
        progress: Callable[[dict[str, Any]], None] | None = None,
        evpn: str = "",
        fork_server: str = "",
    ) -> None:
        self.options = LabOptions(
            name=name or f"t{uuid.uuid4().hex[:8]}",
            nodes=nodes,
            ovn=ovn,
            kubernetes=kubernetes,
            ovs_root=str(Path(ovs_root).absolute()) if ovs_root else "",
            controller_args=tuple(controller_args),
            cni_args=tuple(cni_args),
            controller=controller,
            cni=cni,
            nodes_run=nodes_run,
            kube_proxy=kube_proxy,
            api_server_args=tuple(api_server_args),
            network=network or Network(),
            datapath=datapath,
            tunnel=tunnel,
            bgp=bgp,
            evpn=evpn,
            chart_defaults=chart_defaults,
            webhook=webhook,
            supervisors=supervisors and (not chart_defaults or runs_under_supervisors()),
            fork_server=fork_server,
        )
        self._progress = progress
        self._logs = Complaints()
        self._launcher: Launcher | None = None
        self._attached: Remote | None = None
        self._client: Client | None = None

    @classmethod
    async def attach(cls, name: str) -> Lab:
        """Connect to a running lab. `stop` will leave it running."""
        remote = Remote(name)
        status = await remote.status()
        lab = cls(name)
        # The lab may run another version. Missing options get their defaults, and unknown ones are ignored.
        lab.options = msgspec.convert({"supervisors": False, **status["options"]}, LabOptions)
        lab._attached = remote
        paths = LabPaths(name)
        lab._logs = Complaints(paths.logs, paths.disk)
        return lab

    async def start(self) -> None:
        launcher = Launcher(self.options)
        self._launcher = launcher
        await launcher.start(self._progress)
        self._logs = Complaints(launcher.paths.logs, launcher.paths.disk)
        self._attached = Remote(self.options.name)
        if flows.wanted(self.options.controller_args):
            await self.apply(flows.ACCESS)

    async def stop(self) -> None:
        """Stop the lab and wait until its state is removed. An attached lab keeps running."""
        await self.close()
        if self._launcher is not None:
            self.complaints()
            self.exits()
            await self._launcher.stop()

    def complaints(self) -> list[str]:
        """Return the defect lines in OVN's logs since the lab started. They remain available after it stops."""
        return self._logs.read()

    def exits(self) -> list[str]:
        """Return the status and the end of the log of each daemon that has ended by itself."""
        return self._logs.exits()

    async def close(self) -> None:
        """Close the connections to the lab without stopping it."""
        await self.disconnect()
        self._attached = None

    async def disconnect(self) -> None:
        """Close the connections of this event loop. The next call opens new ones."""
        if self._client is not None:
            await self._client.close()
            self._client = None
        if self._attached is not None:
            await self._attached.close()

    def detach(self) -> None:
        """Let the lab outlive this process."""
        if self._launcher is None:
            raise LabError("this process did not start the lab")
        self._launcher.detach()
        self._launcher = None

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.stop()

    @property
    def remote(self) -> Remote:
        if self._attached is None:
            raise LabError("the lab is not up")
        return self._attached

    @property
    def name(self) -> str:
        return self.options.name

    @property
    def directory(self) -> Path:
        return self.remote.paths.directory

    @property
    def kubeconfig(self) -> Path:
        return self.remote.paths.kubeconfig

    @property
    def node_names(self) -> tuple[str, ...]:
        return self.options.node_names

    def cni_directories(self, node: str) -> tuple[Path, Path]:
        """Return a node's CNI configuration and plug-in directories."""
        return self.remote.paths.cni_configuration(node), self.remote.paths.cni_binaries(node)

    def component(self, name: str) -> ComponentHandle:
        return ComponentHandle(self.remote, name)

    async def status(self) -> dict[str, Any]:
        return await self.remote.status()

    async def words(self) -> dict[str, list[str]]:
        """Return, by pod, messages about what the lab simulates or ignores."""
        found: dict[str, list[str]] = await self.remote.ask("/words")
        return found

    # Kubernetes

    async def kubectl(self, *arguments: str, input: str | None = None, timeout: float = _KUBECTL_TIMEOUT) -> str:
        """Run kubectl against the lab and return its output. Raises LabError with its error output."""
        done = await complete(
            (kubectl_binary(), *arguments),
            stdin=input,
            timeout=timeout,
            environment={"KUBECONFIG": str(self.kubeconfig), "HOME": str(self.directory)},
        )
        if done.returncode:
            complaint = done.stderr.strip() or done.stdout.strip()
            if "timed out waiting for the condition" in complaint and "wait" in arguments:
                complaint += f"\n{await self._conditions(arguments)}"
            raise LabError(f"kubectl {' '.join(arguments)}: {complaint}")
        return done.stdout

    async def _conditions(self, waited: Sequence[str]) -> str:
        """Return the conditions of the objects for which `kubectl wait` has waited in vain."""
        selection = [word for word in waited if not _WORD_OF_WAIT.fullmatch(word)]
        try:
            return await self.kubectl("get", *selection, "-o=custom-columns=NAME:.metadata.name,:.status.conditions")
        except LabError as error:
            return str(error)

    async def apply(self, source: str | Path) -> str:
        """Apply manifests, given as a path or as text."""
        if isinstance(source, Path) or (source[:1] not in "{[" and "\n" not in source and Path(source).exists()):
            return await self.kubectl("apply", "-f", str(source))
        if _FLOW_MAPPING.match(source):
            source = f"---\n{source}"
        return await self.kubectl("apply", "-f", "-", input=source)

    async def client(self) -> Client:
        """Return the lab's dict-based API client. It is closed with the lab."""
        if self._client is None:
            self._client = await Client(self.kubeconfig, "ovnbridge-lab-user").__aenter__()
        return self._client

    async def items(self, resource: Resource, namespace: str | None = None) -> list[Object]:
        """List the objects of a kind, in one namespace or in all."""
        answer = await (await self.client()).list(resource, namespace or "")
        found: list[Object] = answer.get("items") or []
        return found

    async def wait_pods(self, namespace: str | None = None, timeout: float = 60) -> list[Object]:
        """Wait until there is a pod, and every pod that is not terminating is Ready or has succeeded."""
        timeout *= SLOWDOWN
        deadline = time.monotonic() + timeout
        while True:
            polled = time.monotonic()
            pods = [pod for pod in await self.items(POD, namespace) if not pod["metadata"].get("deletionTimestamp")]
            waiting = [pod for pod in pods if not _settled(pod)]
            if pods and not waiting:
                return pods
            if time.monotonic() > deadline:
                raise LabError(await self.why(waiting, timeout) if pods else f"there are no pods after {timeout:g} s")
            await asyncio.sleep(max(_POLL, 5 * (time.monotonic() - polled)))

    async def wait_until_idle(self) -> dict[str, int]:
        """Wait until the controller and the agents have no work. Return the number of writes so far, by component."""
        writes: dict[str, int] = await self.remote.ask("/idle")
        return writes

    async def settle(self, timeout: float = 60) -> None:
        """Wait until the controller and the agents are idle, and every node forwards by the result.

        A round passes `nb_cfg` to all nodes, and waits until Open vSwitch has revalidated its cached flows. It is the
        last one if nothing was written meanwhile, because a write can cause further work in another process.
        """
        deadline = time.monotonic() + timeout * SLOWDOWN
        before = await self.wait_until_idle()
        while time.monotonic() < deadline:
            await self.nbctl("--wait=hv", "sync")
            await asyncio.gather(*(self.appctl(node, "ovs-vswitchd", "revalidator/wait") for node in self.node_names))
            after = await self.wait_until_idle()
            if after == before:
                return
            before = after
        raise LabError(f"the lab still writes after {timeout:g} s: {before}")

    async def why(self, waiting: Iterable[Object], timeout: float) -> str:
        """Describe pods that are not ready, with their phase and events."""
        lines = [f"pods not ready after {timeout:g} s:"]
        events = await self.items(EVENT)
        for pod in waiting:
            messages = [
                f"{event['reason']}: {event['message']}"
                for event in events
                if event["involvedObject"].get("uid") == pod["metadata"]["uid"]
            ]
            phase = (pod.get("status") or {}).get("phase")
            name = f"{pod['metadata']['namespace']}/{pod['metadata']['name']}"
            lines.append(f"  {name} ({phase}): {'; '.join(messages) or 'no events'}")
        return "\n".join(lines)

    async def connection(self) -> Connection:
        """Open an ovnbridge `Connection` to the lab's API server. The caller closes it."""
        from ovnbridge.kube.connection import Connection  # takes half a second to import

        return await Connection.open(kubeconfig=str(self.kubeconfig))

    # Faults

    async def faults(self, action: str, **arguments: Any) -> Any:
        """Inject a fault into the embedded API server, such as `drop_watches`, or `compact` its history."""
        return await self.remote.ask(f"/api/{action}", arguments)

    async def requests(self, reset: bool = False) -> Counter[tuple[str, str]]:
        """Return the embedded API server's request counts, by (method, resource)."""
        counts = await self.remote.ask("/api/requests", {"reset": reset})
        return Counter({(method, label): count for method, label, count in counts})

    # Commands in pods and on machines

    async def exec(
        self,
        pod: str,
        *command: str,
        namespace: str = "default",
        check: bool = True,
        timeout: float = 10,
        input: str | None = None,
    ) -> Completed:
        """Run one of this host's programs in a pod's network namespace."""
        prefix = await self.pod_prefix(pod, namespace)
        return await self._run((*prefix, *command), check, timeout, input)

    async def pod_prefix(self, pod: str, namespace: str = "default") -> tuple[str, ...]:
        sandbox = (await self.remote.sandboxes()).get(f"{namespace}/{pod}")
        if sandbox is None:
            raise LabError(f"pod {namespace}/{pod} has no sandbox (see `kubectl describe pod`)")
        return await self.remote.in_pod(sandbox["netns"])

    async def load_images(self, archive: Path) -> list[str]:
        """Load the images of an archive onto every node. Returns their names."""
        if not self.options.real_nodes:
            raise LabError("the lab's nodes run no containers (see `lab up --nodes-run`)")
        names = await asyncio.to_thread(archives.load, archive, Layout(self.remote.paths.images))
        binaries = find_node_binaries()

        async def pull(node: str, name: str) -> None:
            registries = self.remote.paths.node(node) / "registries"
            command = (str(binaries / "ctr"), "--namespace=k8s.io", "images", "pull", f"--hosts-dir={registries}", name)
            await self.node_exec(node, *command, timeout=_PULL_TIMEOUT)

        await asyncio.gather(*(pull(node, name) for node in self.node_names for name in names))
        return names

    async def node_exec(self, node: str, *command: str, check: bool = True, timeout: float = 10) -> Completed:
        """Run a command on a node."""
        return await self._run((*await self.remote.in_machine(node), *command), check, timeout, None)

    async def central_exec(self, *command: str, check: bool = True, timeout: float = 10) -> Completed:
        """Run a command on the central machine."""
        return await self.node_exec("central", *command, check=check, timeout=timeout)

    async def outside_exec(self, *command: str, check: bool = True, timeout: float = 10) -> Completed:
        """Run a command on the external host, whose addresses are `options.outside_addresses`."""
        return await self.node_exec("outside", *command, check=check, timeout=timeout)

    async def nbctl(self, *arguments: str) -> str:
        return await self._database("nb", "ovn-nbctl", arguments)

    async def sbctl(self, *arguments: str) -> str:
        return await self._database("sb", "ovn-sbctl", arguments)

    async def vsctl(self, node: str, *arguments: str) -> str:
        database = f"unix:{self.remote.paths.node(node)}/run/db.sock"
        return await self._tool(node, "ovs-vsctl", f"--db={database}", f"--timeout={_CLIENT_TIMEOUT}", *arguments)

    async def appctl(self, node: str, target: str, *arguments: str) -> str:
        """Run ovs-appctl against `ovs-vswitchd` or `ovn-controller` of a node."""
        fixed = self.remote.paths.node(node) / "run" / f"{target}.ctl"  # as `ovnbridge ovn switch` names it
        return await self._tool(node, "ovs-appctl", "-t", str(fixed) if fixed.exists() else target, *arguments)

    async def power_off(self, node: str) -> None:
        """Kill a node's daemons and reset its kernel state, as a reboot does. Needs the kernel datapath."""
        await self.remote.ask(f"/components/{node}/power-off", {})

    async def power_on(self, node: str) -> None:
        """Start the daemons of a node after `power_off`."""
        await self.remote.ask(f"/components/{node}/power-on", {})

    async def _database(self, kind: str, program: str, arguments: Sequence[str]) -> str:
        if self.options.ovn == "raft3":
            if self.options.supervised:
                tls = self.remote.paths.tls("central")
                arguments = ("-p", f"{tls}/key", "-c", f"{tls}/cert", "-C", f"{tls}/cacert", *arguments)
            remote = self.options.remotes(6641 if kind == "nb" else 6642)
        else:
            remote = f"unix:{self.remote.paths.central}/run/{file_stem(kind)}.sock"
        return await self._tool("central", program, f"--db={remote}", f"--timeout={_CLIENT_TIMEOUT}", *arguments)

    async def _tool(self, machine: str, *command: str) -> str:
        """Run an OVS or OVN program on a machine."""
        directory = self.remote.paths.node(machine) / "run"
        chroot = ("chroot", self.options.ovs_root) if self.options.ovs_root else ()
        prefix = await self.remote.in_machine(machine)
        environment = {f"{package}_RUNDIR": str(directory) for package in ("OVS", "OVN")}
        done = await complete((*prefix, *chroot, *command), timeout=30, environment=environment)
        if done.returncode:
            raise LabError(f"{' '.join(command)}: {done.stderr.strip()}")
        return done.stdout

    async def _run(self, command: Sequence[str], check: bool, timeout: float, text: str | None) -> Completed:
        done = await complete(command, stdin=text, timeout=timeout)
        if check and done.returncode:
            raise LabError(f"{' '.join(command)}: status {done.returncode}: {(done.stderr or done.stdout).strip()}")
        return done

    async def ping_matrix(
        self,
        pods: Iterable[str] | None = None,
        nodes: bool = True,
        tcp_port: int | None = None,
        targets: Iterable[str] | None = None,
    ) -> Matrix:
        """Probe `targets` from each pod and, with `nodes`, from each node. It uses ICMP, or TCP with `tcp_port`.

        Pods are named `namespace/name`. `pods` defaults to all pods, and `targets` to `pods`.
        """
        sandboxes = await self.remote.sandboxes()
        wanted = sorted(sandboxes) if pods is None else [pod if "/" in pod else f"default/{pod}" for pod in pods]
        destinations = wanted if targets is None else list(targets)
        missing = [pod for pod in (*wanted, *destinations) if pod not in sandboxes]
        if missing:
            raise LabError(f"no sandbox of {', '.join(missing)}")
        sources = {pod: sandboxes[pod]["netns"] for pod in wanted}
        if nodes:
            sources |= {node: node for node in self.node_names}
        groups = {pod: sandboxes[pod]["addresses"] for pod in destinations}
        addresses = list(dict.fromkeys(address for group in groups.values() for address in group))
        request = {"sources": list(dict.fromkeys(sources.values())), "targets": addresses, "port": tcp_port}
        answers = {source: set(found) for source, found in (await self.remote.ask("/reach", request)).items()}
        return Matrix(
            {
                (source, target): answers[netns].issuperset(group)
                for source, netns in sources.items()
                for target, group in groups.items()
            }
        )


def kubectl_binary() -> str:
    """Return kubectl from `$OVNBRIDGE_KUBECTL`, the newest version in the build cache, or the PATH."""
    chosen = os.environ.get("OVNBRIDGE_KUBECTL")
    if chosen:
        return chosen
    cached = control_plane.built().glob("*/kubectl")
    versions = sorted(cached, key=lambda path: [int(part) for part in path.parent.name.lstrip("v").split(".")])
    for path in reversed(versions):
        if os.access(path, os.X_OK):
            return str(path)
    found = shutil.which("kubectl")
    if found is None:
        raise LabError("kubectl is not installed: set OVNBRIDGE_KUBECTL, or put it on the PATH")
    return found


def _settled(pod: Object) -> bool:
    status = pod.get("status") or {}
    if status.get("phase") == "Succeeded":
        return True
    return any(
        condition["type"] == "Ready" and condition["status"] == "True" for condition in status.get("conditions") or ()
    )
