"""The pinger role: probes the network from this node, periodically or once as a job with an exit status."""

from __future__ import annotations

import argparse
import asyncio
import random
import socket
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.address import host_family
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.resource import DAEMON_SET, NODE, POD
from ovnbridge.monitor.ovs import COLUMNS, SwitchMonitor
from ovnbridge.monitor.switch_health import ports_without_flows, responds
from ovnbridge.observe.http import Observation
from ovnbridge.observe.log import logger
from ovnbridge.observe.refresh import without_blocking
from ovnbridge.ovn.control import ControlError, ask, control_socket
from ovnbridge.ovsdb.client import Database
from ovnbridge.probe import targets
from ovnbridge.probe.answers import answer
from ovnbridge.probe.rounds import Here, Plan, Prober, problems_of_switch
from ovnbridge.retry import Backoff
from ovnbridge.roles.serving import SERVING_FLAGS, problems, serve
from ovnbridge.roles.shared import Shared
from ovnbridge.settings import Flag, Unusable, boolean, comma_list

log = logger(__name__)

_SERVER, _JOB = "server", "job"
_RUN = "/var/run/openvswitch"
_LIST_SECONDS: Final = 15.0
FLAGS: Final = (
    Flag("port", 8080, "port of /metrics, /livez and /readyz; 0 for none", int),
    Flag("interval", 5, "seconds between two rounds", float),
    Flag("mode", _SERVER, "server: probe continuously; job: probe once and exit", choices=(_SERVER, _JOB)),
    Flag("exit-code", 0, "exit status of a job with a failed probe", int),
    Flag("internal-dns", "kubernetes.default", "name that the cluster's DNS must resolve"),
    Flag("external-dns", "", "name outside the cluster; none when empty"),
    Flag("external-address", (), "addresses outside the cluster, comma separated", comma_list),
    Flag("target-ip-ports", (), "servers such as tcp-10.0.0.1-80, comma separated", comma_list),
    Flag("network-mode", "kube-ovn", "kube-ovn: also check OVS and ovn-controller"),
    Flag("enable-metrics", True, "serve /metrics", boolean),
    Flag("enable-verbose-conn-check", False, "also probe the other pingers by TCP and UDP", boolean),
    Flag("tcp-conn-check-port", 8100, "TCP port of the other pingers", int),
    Flag("udp-conn-check-port", 8101, "UDP port of the other pingers", int),
    Flag("node-name", "", "name of this node", env="NODE_NAME"),
    Flag("host-ip", "", "address of this node", env="HOST_IP"),
    Flag("pod-ip", "", "address of this pod", env="POD_IP"),
    Flag("pod-name", "", "name of this pod", env="POD_NAME"),
    Flag("pod-namespace", "kube-system", "namespace of this pod", env="POD_NAMESPACE"),
    Flag("ds-name", "", "DaemonSet of the pingers", inert="the pinger finds its DaemonSet through its pod"),
    Flag("ds-namespace", "", "namespace of that DaemonSet", inert="the pinger reads POD_NAMESPACE"),
    *SERVING_FLAGS,
    Flag("ovs.timeout", 2, "timeout for a daemon's reply in seconds", int),
    Flag("ovs.poll-interval", 15, "accepted, without effect: each scrape polls the daemons", int),
    Flag("system.run.dir", _RUN, "directory of Open vSwitch's sockets"),
    Flag("service.ovncontroller.file.pid.path", "/var/run/ovn/ovn-controller.pid", "pid file of ovn-controller"),
    Flag("service.ovncontroller.file.log.path", "/var/log/ovn/ovn-controller.log", "log of ovn-controller"),
    Flag("service.vswitchd.file.log.path", "/var/log/openvswitch/ovs-vswitchd.log", "log of ovs-vswitchd"),
    Flag("database.vswitch.file.log.path", "/var/log/openvswitch/ovsdb-server.log", "log of ovsdb-server"),
    Flag("database.vswitch.file.data.path", "/etc/openvswitch/conf.db", "database of Open vSwitch"),
    Flag("database.vswitch.socket.remote", f"unix:{_RUN}/db.sock", "remote of Open vSwitch's database"),
)


class JobEnded(Exception):
    """A job has printed its results, and the process should exit with this status."""

    reported = True
    has_told = True  # The former name, kept for compatibility.

    def __init__(self, status: int) -> None:
        super().__init__(status)
        self.exit_status = status


class Pinger:
    """Runs the probe rounds of one process."""

    def __init__(self, settings: argparse.Namespace, shared: Shared) -> None:
        self._settings = settings
        self._shared = shared
        self._node = settings.node_name or socket.gethostname().lower()
        self._local: Database | None = None
        self._switch: SwitchMonitor | None = None
        self._selector = ""
        self._rounds = 0
        self._last: list[Observation] = []

    async def run(self) -> None:
        """Probe until cancelled, or once in job mode."""
        settings, shared = self._settings, self._shared
        connection = await shared.connection()
        shared.health.ready("pinger", lambda: None if self._rounds else "no round has ended yet")
        shared.health.observer(self._observed)
        async with asyncio.TaskGroup() as tasks:
            if settings.network_mode == "kube-ovn":
                self._monitor_switch(tasks)
            if settings.port and settings.mode == _SERVER:
                await serve(settings, shared, settings.port)
            if settings.enable_verbose_conn_check:
                await answer(settings.pod_ip or None, settings.tcp_conn_check_port, settings.udp_conn_check_port)
            listing = tasks.create_task(self._list_targets(connection), name="targets")
            here = Here(node=self._node, node_ip=settings.host_ip, pod_ip=settings.pod_ip, pod_name=settings.pod_name)
            prober = Prober(here, shared.health.metrics, lambda: connection.request("GET", "/version"))
            # Rounds begin without the targets if the API server is unavailable, so that they report it.
            await asyncio.wait([listing], timeout=_LIST_SECONDS)
            while True:
                problems = await self._round(prober)
                if settings.mode == _JOB:
                    self._end(problems)
                await asyncio.sleep(settings.interval * random.uniform(0.9, 1.1))

    async def _list_targets(self, connection: Connection) -> None:
        """Start watching the nodes and the other pingers, and wait for their first lists."""
        self._selector = await _own_selector(connection, self._settings)
        cache = await self._shared.cache()
        cache.want(NODE, Node, consistent=False)
        cache.want(POD, Pod, consistent=False, label_selector=self._selector, namespace=self._settings.pod_namespace)
        await cache.synced()

    async def _observed(self) -> list[Observation]:
        return self._last

    def _end(self, problems: list[str]) -> None:
        for problem in problems:
            print(f"FAILED {problem}")
        count = "1 problem" if len(problems) == 1 else f"{len(problems)} problems"
        print(count if problems else "all is well")
        raise JobEnded(self._settings.exit_code if problems else 0)

    async def _round(self, prober: Prober) -> list[str]:
        """Probe all targets and the local switch once, and return the problems."""
        cache = {r.resource.kind: r.objects for r in (await self._shared.cache()).reflectors()}
        nodes: dict[str, Node] = dict(cache.get("Node", {}))
        families = frozenset(filter(None, (host_family(self._settings.pod_ip),))) or frozenset((4, 6))
        pods = tuple(targets.pods(cache["Pod"].values(), nodes, families)) if self._selector else ()
        plan = Plan(
            pods=pods,
            nodes=tuple(targets.nodes(nodes.values(), families)),
            external=self._settings.external_address,
            ports=tuple(map(targets.read_port, self._settings.target_ip_ports)),
            check_ports=tuple(self._check_ports(pods)) if self._settings.enable_verbose_conn_check else (),
            internal_name=self._settings.internal_dns,
            external_name=self._settings.external_dns,
        )
        found, switch = await asyncio.gather(
            prober.round(plan, spread=0.0 if self._settings.mode == _JOB else 1.0), self._check_switch()
        )
        self._rounds += 1
        inside = {*switch, *prober.unreached}
        self._last = [Observation("cluster" if text in inside else "other", text) for text in (*switch, *found)]
        for problem in (*switch, *found):
            log.warning("probe failed", problem=problem)
        return [*switch, *found]

    def _check_ports(self, pods: Iterable[targets.Target]) -> Iterable[targets.Port]:
        for pod in pods:
            yield targets.Port("tcp", pod.address, self._settings.tcp_conn_check_port)
            yield targets.Port("udp", pod.address, self._settings.udp_conn_check_port)

    # ---- the local Open vSwitch

    def _monitor_switch(self, tasks: asyncio.TaskGroup) -> None:
        values = vars(self._settings)
        remote = values["database.vswitch.socket.remote"]
        self._local = Database(name="Open_vSwitch", remotes=[remote], columns=COLUMNS, leader_only=False)
        tasks.create_task(self._local.run(), name="local open vswitch")
        self._switch = SwitchMonitor(
            node=self._node,
            database=self._local,
            directory=Path(values["system.run.dir"]),
            data=Path(values["database.vswitch.file.data.path"]),
            files={
                "ovsdb-server": Path(values["database.vswitch.file.log.path"]),
                "ovs-vswitchd": Path(values["service.vswitchd.file.log.path"]),
                "ovn-controller": Path(values["service.ovncontroller.file.log.path"]),
            },
        )
        switch = self._switch
        self._shared.health.before_scrape(without_blocking(lambda: switch.publish(self._shared.health.metrics)))

    async def _check_switch(self) -> list[str]:
        """Check the local daemons and ports, publish the metrics, and return the problems."""
        if self._local is None:
            return []
        values = vars(self._settings)
        pid_file = Path(values["service.ovncontroller.file.pid.path"])
        places = {
            "ovsdb-server": Path(values["system.run.dir"]),
            "ovs-vswitchd": Path(values["system.run.dir"]),
            "ovn-controller": pid_file.parent,
        }
        answering = {daemon: await responds(place, daemon, values["ovs.timeout"]) for daemon, place in places.items()}
        missing = await ports_without_flows(self._local, values["ovs.timeout"])
        metrics, labels = self._shared.health.metrics, {"nodeName": self._node}
        switch = answering["ovsdb-server"] and answering["ovs-vswitchd"]
        connected = answering["ovn-controller"] and await _has_southbound(pid_file.parent, values["ovs.timeout"])
        for name, up in (("ovs", switch), ("ovn_controller", connected)):
            metrics.gauge(f"pinger_{name}_up", f"Whether {name} works", int(up), labels)
            metrics.gauge(f"pinger_{name}_down", f"Whether {name} does not work", int(not up), labels)
        doc = "Ports of this node that OVN has not set up"
        metrics.gauge("pinger_inconsistent_port_binding", doc, len(missing), labels)
        problems = problems_of_switch(answering, missing)
        if answering["ovn-controller"] and not connected:
            problems.append("ovn-controller is not connected to OVN SB")
        return problems


async def _has_southbound(directory: Path, seconds: float) -> bool:
    """Return whether ovn-controller is connected to OVN SB."""
    try:
        controller_socket = control_socket(directory, "ovn-controller")
        status = await ask(controller_socket, "connection-status", seconds=seconds)
    except ControlError:
        return False
    return status.strip() == "connected"


async def _own_selector(connection: Connection, settings: argparse.Namespace) -> str:
    """Return the label selector of this pod's DaemonSet, or "" if it has none. Waits for the API server."""
    backoff = Backoff(first=1.0, longest=10.0)
    while True:
        try:
            return await _read_selector(connection, settings)
        except ApiError as error:
            if 400 <= error.status < 429:
                log.warning("no other pingers: this pod's DaemonSet cannot be read", error=error)
                return ""
        await asyncio.sleep(backoff.next())


async def _read_selector(connection: Connection, settings: argparse.Namespace) -> str:
    if not settings.pod_name:
        return ""
    pod = msgspec.json.decode(await connection.request("GET", POD.path(settings.pod_namespace, settings.pod_name)))
    owners = pod["metadata"].get("ownerReferences", ())
    owner = next((o["name"] for o in owners if o["kind"] == DAEMON_SET.kind), "")
    if not owner:
        return ""
    found = msgspec.json.decode(await connection.request("GET", DAEMON_SET.path(settings.pod_namespace, owner)))
    match_labels = found["spec"]["selector"].get("matchLabels", {})
    return ",".join(f"{key}={value}" for key, value in match_labels.items())


class _Role:
    name = "pinger"
    flags = FLAGS

    def problems(self, settings: argparse.Namespace) -> Iterable[str]:
        """Validate the target addresses and the serving flags."""
        for text in settings.target_ip_ports:
            try:
                targets.read_port(text)
            except ValueError as error:
                yield f"--target-ip-ports: {error}"
        for text in settings.external_address:
            if host_family(text) is None:
                yield f"--external-address: {text!r} is not an address"
        yield from problems(settings)

    async def run(self, settings: argparse.Namespace, shared: Shared) -> None:
        """Run the pinger until cancelled, or once in job mode."""
        try:
            await Pinger(settings, shared).run()
        except* PermissionError as error:
            raise Unusable(
                "this process cannot send ICMP: allow its group in net.ipv4.ping_group_range, or give it CAP_NET_RAW"
            ) from error


role = _Role()
