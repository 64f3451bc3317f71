"""Installs the CNI plug-in and its configuration on the host. Blocking.

Each file is written under a temporary name and then renamed, so the runtime never reads a partial file.
"""

from __future__ import annotations

import contextlib
import glob
import json
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from ovnbridge.node.cni import chain
from ovnbridge.node.linux import neighbour_table
from ovnbridge.observe.log import logger

log = logger(__name__)

CONFIG_MODE: Final = 0o600
BINARY_MODE: Final = 0o755
PLUGIN_NAME: Final = "kube-ovn"
STANDARD: Final = ("loopback", "portmap", "macvlan", "ipvlan")
"""The reference CNI plug-ins that Kube-OVN also installs. The default configuration, the runtime and Multus use them.
"""
STANDARD_DIRECTORY: Final = Path("/usr/lib/cni")
"""Where the image has static builds of them. Debian's `containernetworking-plugins` uses the same directory."""


class InstallError(Exception):
    """A file to install does not exist, or is malformed."""


def default_shim() -> Path | None:
    """Find the plug-in binary in the package or in the build directory of a source tree."""
    package = Path(__file__).resolve().parents[2]
    for path in (package / "bin" / PLUGIN_NAME, package.parent / "build" / "cni-shim" / PLUGIN_NAME):
        if path.is_file():
            return path
    return None


def install_plugin(source: Path, directory: Path) -> bool:
    """Install the plug-in binary. Return False if it is already up to date. Raises InstallError, OSError."""
    try:
        content = source.read_bytes()
    except FileNotFoundError:
        raise InstallError(f"CNI plug-in {source} does not exist; build it with `make -C cni-shim`") from None
    target = directory / PLUGIN_NAME
    _remove_leftovers(target)
    with contextlib.suppress(OSError):
        if target.read_bytes() == content and target.stat().st_mode & 0o777 == BINARY_MODE:
            return False
    _write(target, content, BINARY_MODE)
    return True


def install_standard_plugins(directory: Path, source: Path = STANDARD_DIRECTORY) -> list[str]:
    """Install the `STANDARD` plug-ins that the host lacks, and return their names. Raises OSError."""
    shipped = (name for name in STANDARD if (source / name).is_file())
    missing = [name for name in shipped if not (directory / name).exists()]
    for name in missing:
        _remove_leftovers(directory / name)
        _write(directory / name, (source / name).read_bytes(), BINARY_MODE)
    return missing


def install_configuration(
    source: Path, target: Path, *, socket: str, binaries: Path | None = None, cilium: bool = False
) -> bool:
    """Install the CNI configuration from `source`, or the default one if `source` does not exist.

    An existing file is kept, and only its mode is corrected. `cilium` appends Cilium's plug-in, also to an existing
    file. `portmap` is omitted if it is missing from `binaries`. Any other missing plug-in stays in the list: it may
    enforce policies, and the runtime starts no pod until it is installed.

    Returns whether the file was written. Raises InstallError, OSError.
    """
    _remove_leftovers(target)
    if target.exists():
        if target.stat().st_mode & 0o777 != CONFIG_MODE:
            target.chmod(CONFIG_MODE)
        if not cilium:
            return False
        content = _with_cilium(target, target.read_bytes())
        if content == target.read_bytes():
            return False
        _write(target, content, CONFIG_MODE)
        return True
    try:
        content = source.read_bytes()
    except FileNotFoundError:
        content = default_configuration(socket)
    if binaries is not None:
        content, missing = _without_missing(content, binaries)
        if missing:
            log.warning(
                "cni plug-ins are not installed and left out of the network configuration",
                plugins=",".join(missing),
                lost="host ports of pods",
                remedy=f"install containernetworking-plugins into {binaries}, delete {target}, restart this agent",
            )
    _write(target, _with_cilium(source, content) if cilium else content, CONFIG_MODE)
    return True


def _with_cilium(path: Path, content: bytes) -> bytes:
    try:
        return chain.with_cilium(content)
    except ValueError as error:
        raise InstallError(f"cannot chain Cilium in {path}: {error}; correct or delete the file") from None


def _without_missing(content: bytes, binaries: Path) -> tuple[bytes, list[str]]:
    """Return the configuration without `portmap` if that is not installed, and the omitted names."""
    try:
        configuration = json.loads(content)
        plugins = configuration["plugins"]
        missing = [
            plugin["type"]
            for plugin in plugins
            if plugin["type"] == "portmap" and not (binaries / plugin["type"]).is_file()
        ]
    except (ValueError, KeyError, TypeError):
        return content, []  # a custom file: the runtime reports its errors
    if not missing:
        return content, []
    configuration["plugins"] = [plugin for plugin in plugins if plugin["type"] not in missing]
    return json.dumps(configuration, indent=4).encode() + b"\n", missing


def default_configuration(socket: str) -> bytes:
    """Return the default CNI configuration, which equals the one in Kube-OVN's image."""
    plugins = [
        {"type": PLUGIN_NAME, "server_socket": socket},
        {"type": "portmap", "capabilities": {"portMappings": True}},
    ]
    return json.dumps({"name": PLUGIN_NAME, "cniVersion": "0.3.1", "plugins": plugins}, indent=4).encode() + b"\n"


def set_host_sysctls(pod_ips: Iterable[str]) -> None:
    """Set the sysctls that pods need on every node, and log those that cannot be set."""
    for problem in (*enable_forwarding(pod_ips), *neighbour_table.raise_limits()):
        log.warning("sysctl not set", problem=problem)


def enable_forwarding(pod_ips: Iterable[str]) -> list[str]:
    """Enable IP forwarding for the families of `pod_ips`. Return the sysctls that could not be set."""
    wanted: dict[str, str] = {}
    for ip in pod_ips:
        if ":" in ip:
            wanted["ipv6/conf/all/forwarding"] = "1"
        else:
            wanted |= {"ipv4/ip_forward": "1", "ipv4/conf/all/rp_filter": "0"}
    failed = []
    for name, value in wanted.items():
        path = Path("/proc/sys/net", name)
        try:
            # Keep loose mode (2): it accepts pod traffic, and the agent sets it for `u2oInterconnection`.
            if path.read_text().strip() not in (value, "2"):
                path.write_text(value)
        except OSError as error:
            failed.append(f"{name}: {error.strerror}")
    return failed


def _write(target: Path, content: bytes, mode: int) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    temporary = target.with_name(f"{target.name}.tmp.{os.getpid()}")
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
    try:
        with os.fdopen(descriptor, "wb") as file:
            file.write(content)
            os.fchmod(file.fileno(), mode)
            os.fsync(file.fileno())
        os.rename(temporary, target)
    except OSError:
        with contextlib.suppress(OSError):
            temporary.unlink()
        raise


def _remove_leftovers(target: Path) -> None:
    """Remove the temporary files of an interrupted installation."""
    for path in glob.glob(f"{glob.escape(str(target))}.tmp.*"):
        with contextlib.suppress(OSError):
            os.unlink(path)
