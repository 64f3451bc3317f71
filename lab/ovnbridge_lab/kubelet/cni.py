"""The runtime's side of the CNI protocol: runs the plug-ins of a node's network configuration."""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec

from ovnbridge_lab.client import Object
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubelet import multus
from ovnbridge_lab.kubelet.environment import NodeEnvironment
from ovnbridge_lab.namespaces import NETNS_DIRECTORY

_TIMEOUT = 120.0
_AT_ONCE = 64
"""Concurrent CNI calls; enough that calls which are waiting do not block the others."""
_DEFAULT_VERSION = "0.3.1"


class CniError(RuntimeError):
    """A plug-in failed, or the node has no network configuration yet."""


@dataclass(kw_only=True)
class Sandbox:
    """A pod's network namespace, with its addresses and CNI result."""

    container_id: str
    netns: str
    addresses: tuple[str, ...] = ()
    result: Object = field(default_factory=dict)
    skipped: tuple[str, ...] = ()
    attachments: dict[str, Object] = field(default_factory=dict)
    """The configuration of each secondary interface, and of `eth0` if an attachment replaces the pod network."""


class Network:
    """Runs the CNI plug-ins of one node."""

    def __init__(self, environment: NodeEnvironment) -> None:
        self._environment = environment
        self._slots = asyncio.Semaphore(_AT_ONCE)

    async def add(self, sandbox: Sandbox, pod: Object) -> None:
        """Run ADD of every plug-in, and store the sandbox's addresses."""
        async with self._slots:
            if "eth0" not in sandbox.attachments:
                await self._add(sandbox, pod)
            for interface in sandbox.attachments:
                await self._attachment("ADD", interface, sandbox, pod)

    async def _attachment(self, command: str, interface: str, sandbox: Sandbox, pod: Object) -> None:
        """Run the plug-in of a secondary interface. Of macvlan, only the IPAM plug-in is a real program."""
        configuration = sandbox.attachments[interface]
        plugin = (configuration.get("plugins") or [configuration])[0]
        is_macvlan = plugin.get("type") == "macvlan"
        if is_macvlan and not (plugin.get("ipam") or {}).get("type"):
            if command == "ADD":  # the interface gets no address, and ends with the sandbox
                await self._macvlan(interface, sandbox, plugin, {})
            return
        program = plugin["ipam"] if is_macvlan else plugin
        binary = self._binary(program)
        if binary is None:
            if command == "ADD":
                raise CniError(f"interface {interface}: the lab has no plug-in {program.get('type')}")
            return
        # Manifests name the usual path of the agent's socket, and a lab's nodes have another.
        program["server_socket"] = self._configuration()["plugins"][0].get("server_socket")
        result = await self._execute(command, configuration, plugin, None, sandbox, pod, interface, binary)
        if interface == "eth0" and command == "ADD":
            sandbox.addresses = tuple(entry["address"].partition("/")[0] for entry in result.get("ips") or ())
        if is_macvlan and command == "ADD":
            await self._macvlan(interface, sandbox, plugin, result)

    async def _macvlan(self, interface: str, sandbox: Sandbox, plugin: Object, ipam_result: Object) -> None:
        try:
            await multus.macvlan(self._environment.name, sandbox.netns, interface, plugin["master"], ipam_result)
        except (LabError, KeyError) as error:
            raise CniError(f"macvlan interface {interface}: {error}") from None

    async def _add(self, sandbox: Sandbox, pod: Object) -> None:
        configuration = self._configuration()
        previous: Object | None = None
        # The agent omits plug-ins that are not installed. A pod with host ports must still get the warning.
        skipped = [] if any(plugin.get("type") == "portmap" for plugin in configuration["plugins"]) else ["portmap"]
        for plugin in configuration["plugins"]:
            if self._binary(plugin) is None:
                if plugin.get("type") == "cilium-cni":  # Skipping it would start the pod without policies.
                    raise CniError(f"failed to find plugin cilium-cni in {self._environment.cni_binaries}")
                skipped.append(str(plugin.get("type")))
                continue
            previous = await self._execute("ADD", configuration, plugin, previous, sandbox, pod)
        if previous is None:
            raise CniError(f"none of the plug-ins of {configuration['name']} is in {self._environment.cni_binaries}")
        sandbox.result = previous
        sandbox.skipped = tuple(skipped)
        sandbox.addresses = tuple(entry["address"].partition("/")[0] for entry in previous.get("ips") or ())
        if not sandbox.addresses:
            raise CniError("the plug-in's result has no address")

    async def delete(self, sandbox: Sandbox, pod: Object) -> None:
        """Run DEL of every plug-in, in reverse order."""
        try:
            configuration = self._configuration()
        except CniError:
            return  # nothing was ever added
        for interface in reversed(sandbox.attachments):
            await self._attachment("DEL", interface, sandbox, pod)
        if "eth0" in sandbox.attachments:
            return
        for plugin in reversed(configuration["plugins"]):
            if self._binary(plugin) is not None:
                await self._execute("DEL", configuration, plugin, sandbox.result or None, sandbox, pod)

    @property
    def ready(self) -> bool:
        """Return whether the node has a network configuration."""
        try:
            self._configuration()
        except CniError:
            return False
        return True

    def check(self) -> None:
        """Raise CniError if the node has no network configuration yet."""
        self._configuration()

    def _configuration(self) -> Object:
        """Return the first configuration by file name, as container runtimes do."""
        for path in sorted(self._environment.cni_configuration.glob("*")):
            if path.suffix not in {".conflist", ".conf", ".json"}:
                continue
            try:
                value = msgspec.json.decode(path.read_bytes())
            except (ValueError, FileNotFoundError):
                continue  # being written
            if "plugins" in value:
                return dict(value)
            return {"name": value.get("name", ""), "cniVersion": value.get("cniVersion"), "plugins": [value]}
        raise CniError(f"network not ready: no network configuration in {self._environment.cni_configuration}")

    def _binary(self, plugin: Object) -> Path | None:
        path = self._environment.cni_binaries / str(plugin.get("type"))
        return path if os.access(path, os.X_OK) else None

    async def _execute(
        self,
        command: str,
        configuration: Object,
        plugin: Object,
        previous: Object | None,
        sandbox: Sandbox,
        pod: Object,
        interface: str = "eth0",
        binary: Path | None = None,
    ) -> Object:
        binary = binary or self._binary(plugin)
        assert binary is not None
        stdin: dict[str, Any] = {
            **plugin,
            "name": configuration.get("name"),
            "cniVersion": configuration.get("cniVersion") or _DEFAULT_VERSION,
        }
        if previous is not None:
            stdin["prevResult"] = previous
        process = await asyncio.create_subprocess_exec(
            *self._environment.holder.enter(str(binary)),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={**os.environ, **self._variables(command, sandbox, pod), "CNI_IFNAME": interface},
        )
        try:
            async with asyncio.timeout(_TIMEOUT):
                out, error = await process.communicate(msgspec.json.encode(stdin))
        except TimeoutError:
            raise CniError(f"plug-in {plugin['type']}: no answer to {command} after {_TIMEOUT:g} s") from None
        finally:
            if process.returncode is None:
                with contextlib.suppress(ProcessLookupError):
                    process.kill()
                await process.wait()
        if process.returncode:
            raise CniError(f"plug-in {plugin['type']} {command}: {_complaint(out, error, process.returncode)}")
        if command != "ADD":
            return {}
        try:
            answer = msgspec.json.decode(out)
        except ValueError:
            raise CniError(f"plug-in {plugin['type']} {command}: its answer is not JSON: {out[:200]!r}") from None
        if not isinstance(answer, dict):
            raise CniError(f"plug-in {plugin['type']} {command}: its answer is not an object")
        return answer

    def _variables(self, command: str, sandbox: Sandbox, pod: Object) -> dict[str, str]:
        metadata = pod["metadata"]
        arguments = {
            "IgnoreUnknown": "1",
            "K8S_POD_NAMESPACE": metadata["namespace"],
            "K8S_POD_NAME": metadata["name"],
            "K8S_POD_INFRA_CONTAINER_ID": sandbox.container_id,
            "K8S_POD_UID": metadata["uid"],
        }
        return {
            "CNI_COMMAND": command,
            "CNI_CONTAINERID": sandbox.container_id,
            "CNI_NETNS": str(NETNS_DIRECTORY / sandbox.netns),
            "CNI_ARGS": ";".join(f"{key}={value}" for key, value in arguments.items()),
            "CNI_PATH": str(self._environment.cni_binaries),
        }


def _complaint(out: bytes, error: bytes, status: int) -> str:
    """Return a plug-in's CNI error message or, without one, its other output."""
    with contextlib.suppress(ValueError):
        value = msgspec.json.decode(out)
        if isinstance(value, dict) and "msg" in value:
            details = f": {value['details']}" if value.get("details") else ""
            return f"{value['msg']}{details} (code {value.get('code')})"
    text = (error or out).decode(errors="replace").strip()
    return text[-500:] or f"status {status}"
