"""Runs OVN as the chart does: under the product's supervisors, with TLS, and with the SB relay and its RBAC.

The order of an installation applies. The controller creates the certificates, and the daemons wait for them. The lab
stands in for two steps that need pods: it writes the Secret `kube-ovn-tls` to a directory, as the kubelet would, and it
signs each node's certificate with the CA that the controller would use.
"""

from __future__ import annotations

import asyncio
import base64
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from ovnbridge.model.resource import Resource
from ovnbridge.ovn.databases import NODES_PORT
from ovnbridge_lab import manifest
from ovnbridge_lab.certificates import CertificateAuthority
from ovnbridge_lab.client import ApiError, Client
from ovnbridge_lab.machine import Holder
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.ovn import Daemons
from ovnbridge_lab.paths import LabPaths
from ovnbridge_lab.processes import SLOWDOWN, Component, complete, wait_for_socket

_SECRET: Final = Resource("", "v1", "secrets", "Secret", True)
_CENTRAL_COMMANDS: Final = {"nb": ("db", "nb"), "sb": ("db", "sb"), "relay": ("relay",), "northd": ("northd",)}
_START_TIMEOUT: Final = 30.0 * SLOWDOWN


def with_databases(environment: Mapping[str, str], options: LabOptions, tls: Path) -> dict[str, str]:
    """Adapt the variables of a client or member of the databases. They run on `central`, which is no Node."""
    adapted = {name: value for name, value in environment.items() if name != "OVN_DB_NODES"}
    return adapted | {"OVN_DB_IPS": ",".join(options.central_addresses), "OVN_TLS_DIR": str(tls)}


class SupervisedOvn:
    """Starts the containers of `ovn-central`, `ovs-ovn` and `ovn-controller` as components."""

    def __init__(
        self, options: LabOptions, paths: LabPaths, daemons: Daemons, register: Callable[[Component], Component]
    ) -> None:
        self._options = options
        self._paths = paths
        self._daemons = daemons
        self._register = register

    async def start_switch(self, node: str, number: int, holder: Holder) -> None:
        """Start a node's Open vSwitch, and assign its address. This needs no certificate."""
        directory = self._paths.node(node)
        (directory / "etc" / "system-id.conf").write_text(f"{node}\n")
        database = self._on_node(f"ovsdb-{node}", "ovs-ovn", "switch-db", node, holder)
        await database.start()
        await wait_for_socket(directory / "run" / "db.sock", database, _START_TIMEOUT)
        switch = self._on_node(f"vswitchd-{node}", "ovs-ovn", "switch", node, holder)
        await switch.start()
        await wait_for_socket(directory / "run" / "ovs-vswitchd.ctl", switch, _START_TIMEOUT)
        await self._daemons.address_node(node, number, holder)
        if not self._options.cni:
            address = self._options.node_addresses(number)[0]
            await self._daemons.vsctl(node, holder, "set", "Open_vSwitch", ".", f"external_ids:ovn-encap-ip={address}")

    async def start_central(self, holder: Holder) -> None:
        """Start the containers of each member. They wait for `mount_certificates`."""
        for index in range(len(self._options.central_addresses)):
            for daemon in _CENTRAL_COMMANDS:
                await self._on_central(daemon, index, holder).start()

    async def mount_certificates(self, client: Client) -> bool:
        """Write the files of the databases and of each node. Return False until the controller has made the Secrets."""
        try:
            shared = await _secret_files(client, "kube-ovn-tls")
            nodes_ca = await _secret_files(client, "ovnbridge-node-ca")
        except ApiError as error:
            if not error.not_found:
                raise
            return False
        _write_directory(self._paths.tls("central"), shared)
        authority = CertificateAuthority(self._paths.directory / "nodes-ca")
        _write_directory(authority.directory, {"ca.crt": nodes_ca["cacert"], "ca.key": nodes_ca["cakey"]})
        for node in self._options.node_names:
            issued = await asyncio.to_thread(authority.client, node, node)
            own = {"cert": issued.certificate.read_bytes(), "key": issued.key.read_bytes()}
            _write_directory(self._paths.tls(node), {"cacert": shared["cacert"], **own})
        shutil.rmtree(authority.directory)
        return True

    async def missing_databases(self, holder: Holder) -> list[str]:
        """Return what a node still lacks in SB. An ovn-controller that starts earlier would have its writes denied."""
        tls = self._paths.tls(self._options.node_names[0])
        files = (f"--private-key={tls}/key", f"--certificate={tls}/cert", f"--ca-cert={tls}/cacert")
        relay = f"--db=ssl:{self._options.central_addresses[0]}:{NODES_PORT}"
        query = ("ovn-sbctl", *files, relay, "--no-leader-only", "--bare", "--columns=name", "list", "RBAC_Role")
        roles = await complete(holder.enter(*query))
        return [] if roles.stdout.strip() else ["the RBAC role of nodes in SB"]

    async def start_controller(self, node: str, holder: Holder) -> None:
        """Start a node's ovn-controller. Call this after `mount_certificates`."""
        await self._on_node(f"ovn-controller-{node}", "ovn-controller", "controller", node, holder).start()

    def _on_central(self, daemon: str, index: int, holder: Holder) -> Component:
        name = self._daemons.server_name(daemon, index)
        container = manifest.container("ovn-central", *_CENTRAL_COMMANDS[daemon])
        pod = manifest.Pod(f"ovn-central-{index + 1}", "central", self._options.central_addresses[index : index + 1])
        directory = self._paths.central / f"member{index + 1}" if index else self._paths.central
        environment = with_databases(container.environment(pod), self._options, self._paths.tls("central"))
        environment["OVN_NORTHD_PROBE_INTERVAL"] = _slowed(environment["OVN_NORTHD_PROBE_INTERVAL"])
        return self._component(name, container, holder, environment | _directories(directory))

    def _on_node(self, name: str, workload: str, subcommand: str, node: str, holder: Holder) -> Component:
        options = self._options
        container = manifest.container(workload, subcommand)
        addresses = options.node_addresses(options.node_names.index(node) + 1)
        environment = container.environment(manifest.Pod(f"{workload}-{node}", node, addresses))
        environment = with_databases(environment, options, self._paths.tls(node))
        if subcommand == "switch":
            environment["TUNNEL_TYPE"] = options.tunnel
            environment["OVN_REMOTE_PROBE_INTERVAL"] = _slowed(environment["OVN_REMOTE_PROBE_INTERVAL"])
            if options.datapath == "userspace":
                environment["DATAPATH"] = "netdev"
        return self._component(name, container, holder, environment | _directories(self._paths.node(node)))

    def _component(
        self, name: str, container: manifest.Container, holder: Holder, environment: Mapping[str, str]
    ) -> Component:
        command = holder.enter(*container.command, *container.arguments())
        # Open vSwitch 3.1 fails an assertion in userspace connection tracking under load.
        revived = name.startswith("vswitchd-")
        log = self._paths.log(name)
        return self._register(
            Component(name, command, log=log, environment=environment, revived=revived, supervises=True)
        )


def _directories(directory: Path) -> dict[str, str]:
    """Return the variables that stand in for a pod's volumes."""
    (directory / "run").mkdir(parents=True, exist_ok=True)
    parts = {"RUNDIR": "run", "DBDIR": "etc"}
    return {f"{package}_{kind}": str(directory / part) for package in ("OVS", "OVN") for kind, part in parts.items()}


def _slowed(milliseconds: str) -> str:
    return f"{int(milliseconds) * SLOWDOWN:.0f}"


async def _secret_files(client: Client, name: str) -> dict[str, bytes]:
    secret = await client.get(_SECRET, manifest.NAMESPACE, name)
    return {key: base64.b64decode(value) for key, value in secret["data"].items()}


def _write_directory(directory: Path, files: Mapping[str, bytes]) -> None:
    """Create a directory with all its files at once, because daemons are waiting for them."""
    incomplete = directory.with_suffix(".new")
    incomplete.mkdir(mode=0o700, parents=True)
    for name, content in files.items():
        (incomplete / name).write_bytes(content)
    incomplete.rename(directory)
