"""A network namespace without a link to anything else: two switches, DHCP, a web server, a control plane, two guests.

| | first switch | second switch |
|---|---|---|
| the site | 192.168.77.1, and `OUTSIDE` behind it | 172.31.0.1 |
| node1: Debian 13, systemd-networkd | 192.168.77.11, by DHCP | no address |
| node2: Debian 12, NetworkManager, firewalld | 192.168.77.12, by DHCP | 172.31.0.12, static |
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import yaml

from ovnbridge_lab.errors import LabError
from ovnbridge_lab.guests import disk, roots
from ovnbridge_lab.guests.guest import Guest
from ovnbridge_lab.kubernetes import ALL, RealControlPlane, find_binaries
from ovnbridge_lab.processes import SLOWDOWN

GATEWAY: Final = "192.168.77.1"
OUTSIDE: Final = "203.0.113.10"
WEB_PORT: Final = 8000
"""The port of a server that answers with its client's address."""
LEASE_SECONDS: Final = 120
_KERNEL_BUILD: Final = Path(__file__).resolve().parents[2] / "kernel" / "build"
_SWITCHES: Final = f"""
link set lo up
address add {OUTSIDE}/32 dev lo
link add lan0 address 52:54:00:00:00:fe up type bridge
link add lan1 address 52:54:00:00:01:fe up type bridge
address add {GATEWAY}/24 dev lan0
address add 172.31.0.1/24 dev lan1
"""
_WEB_SERVER: Final = f"""
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Answer(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.client_address[0].encode())

ThreadingHTTPServer(("", {WEB_PORT}), Answer).serve_forever()
"""
_CLOCK_SPEED: Final = {
    "/etc/cpuinfo": "processor : 0\ncpu MHz : 2000.000\n",
    "/etc/systemd/system/kubelet.service.d/cpuinfo.conf": (
        "[Service]\nExecStartPre=mount --bind /etc/cpuinfo /proc/cpuinfo\n"
    ),
}
"""The kubelet does not start unless /proc/cpuinfo has a clock speed, which User-Mode Linux lacks."""
_STATIC_CONNECTION: Final = """[connection]
id=storage
type=ethernet
interface-name={nic}
[ipv4]
method=manual
address1=172.31.0.12/24
"""


@dataclass
class Site:
    """A running site. `inside` is the command that enters its namespace."""

    directory: Path
    inside: tuple[str, ...]
    plane: RealControlPlane
    binaries: Path
    guests: list[Guest]

    async def run(self, script: str, *, cwd: Path | None = None, timeout: float = 900) -> str:
        """Run a shell script as the administrator's computer would, and return its output. Raises LabError."""
        environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        environment["KUBECONFIG"] = str(self.plane.kubeconfig_path)
        environment["PATH"] = f"{self.directory / 'bin'}:{self.binaries}:{os.environ['PATH']}"
        done = await asyncio.to_thread(
            subprocess.run,
            (*self.inside, "sh", "-ec", script),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            env=environment,
            cwd=cwd,
            timeout=timeout * SLOWDOWN,
            check=False,
        )
        if done.returncode:
            raise LabError(f"{script}: status {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout


@contextlib.asynccontextmanager
async def site(directory: Path, *, emulated: bool = False) -> AsyncIterator[Site]:
    """Start a site, and power its guests on. With `emulated`, they run Debian's kernels in qemu. Raises LabError."""
    binaries = find_binaries(names=(*ALL, "kubelet", "kube-proxy"))
    if binaries is None:
        raise LabError("the programs of Kubernetes are missing: run `make nodes`")
    kernel = None if emulated else await asyncio.to_thread(_user_mode_linux)
    name = f"obn-site-{os.getpid()}"
    inside = ("ip", "netns", "exec", name)
    guests = [Guest(number, directory, inside, kernel) for number in (1, 2)]
    await asyncio.to_thread(_make_key, directory / "key")
    plane = RealControlPlane(
        directory=directory / "plane",
        binaries=binaries,
        listen_address=GATEWAY,
        namespace_exec=inside,
        api_flags=("--kubelet-preferred-address-types=InternalIP", "--enable-admission-plugins=NodeRestriction"),
        controller_manager_flags=("--node-monitor-grace-period=10m",) if emulated else (),
    )
    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(_network(name, directory, guests))
        await stack.enter_async_context(plane)
        systems = zip(guests, (roots.DEBIAN_13, roots.DEBIAN_12), strict=True)
        await asyncio.gather(*(asyncio.to_thread(_install, *pair, plane, binaries, kernel) for pair in systems))
        for guest in guests:
            stack.push_async_callback(guest.power_off)
            guest.power_on()
        yield Site(directory, inside, plane, binaries, guests)


def _user_mode_linux() -> Path:
    return Path(subprocess.check_output([_KERNEL_BUILD], text=True).strip())


def _make_key(file: Path) -> None:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", file], check=True)


@contextlib.contextmanager
def _network(name: str, directory: Path, guests: list[Guest]) -> Iterator[None]:
    commands = [_SWITCHES, *(command for guest in guests for command in guest.cables())]
    dhcp = [
        *("dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--user=root"),
        *("--bind-interfaces", "--interface=lan0", "--local=/#/", "--pid-file=", "--dhcp-authoritative"),
        f"--dhcp-range=192.168.77.0,static,{LEASE_SECONDS}",
        *(f"--dhcp-host={guest.macs[0]},{guest.address}" for guest in guests),
        f"--dhcp-leasefile={directory / 'leases'}",
        f"--log-facility={directory / 'dhcp.log'}",
    ]
    with contextlib.ExitStack() as stack:
        subprocess.run(["ip", "netns", "add", name], check=True)
        stack.callback(subprocess.run, ["ip", "netns", "delete", name], check=False)
        subprocess.run(["ip", "-n", name, "-batch", "-"], input="\n".join(commands), text=True, check=True)
        for server in (dhcp, [sys.executable, "-c", _WEB_SERVER]):
            command = ["setpriv", "--pdeathsig", "KILL", "ip", "netns", "exec", name, *server]
            stack.callback(stack.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL)).kill)
        yield


def _install(guest: Guest, system: roots.System, plane: RealControlPlane, binaries: Path, kernel: Path | None) -> None:
    guest.root = roots.root(system, with_kernel=kernel is None)
    files: dict[str, str | Path] = {
        "/etc/hostname": f"{guest.name}\n",
        "/root/.ssh/authorized_keys": guest.disk.with_name("key.pub"),
        "/etc/kubernetes/kubelet.conf": yaml.safe_dump(plane.node_kubeconfig(guest.name, plane.url)),
        "/etc/kubernetes/proxy.conf": plane.kubeconfig_path,
        "/etc/kubernetes/ca.crt": plane.authority,
    }
    if kernel is not None:
        files |= {"/usr/lib/modules": kernel / "lib" / "modules", **_CLOCK_SPEED}
    services: tuple[str, ...] = ()
    if "network-manager" in system.packages:
        files["/etc/NetworkManager/system-connections/storage.nmconnection"] = _STATIC_CONNECTION.format(
            nic=guest.nics[1]
        )
    else:
        files["/etc/systemd/network/10-lan.network"] = f"[Match]\nName={guest.nics[0]}\n[Network]\nDHCP=ipv4\n"
        services = ("systemd-networkd",)
    disk.make(guest.disk, guest.root, binaries, files, services)
