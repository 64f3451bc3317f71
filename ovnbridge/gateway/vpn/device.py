"""The pod's WireGuard interface: the kernel's, or else that of wireguard-go. Methods block, and raise OSError."""

from __future__ import annotations

import contextlib
import os
import stat
import subprocess
import time
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from ovnbridge.model import address
from ovnbridge.model.vpn_plan import Plan
from ovnbridge.node.linux.commands import SetupError, batch, listing, run
from ovnbridge.observe.log import logger

log = logger(__name__)

_OVERHEAD: Final = 80
"""WireGuard's headers with IPv6."""
_TUN: Final = Path("/dev/net/tun")
_START_SECONDS: Final = 20


class Session(NamedTuple):
    """Where a peer was last heard, and the time of its last handshake, or 0."""

    endpoint: str
    handshake: int


class Device:
    """Creates the interface, or takes that of an earlier container. `inner` is the pod's interface in the VPC."""

    def __init__(self, inner: str, private_key: str) -> None:
        links = {link["ifname"]: link for link in listing("ip", "-json", "link")}
        self.name = "wg" + links[inner]["address"].replace(":", "")
        self.mtu: int = links[inner]["mtu"] - _OVERHEAD
        self._private_key = private_key
        self._process: subprocess.Popen[bytes] | None = None
        if self.name not in links:
            try:
                run("ip", "link", "add", self.name, "type", "wireguard")
            except SetupError as error:
                log.info("the kernel has no WireGuard, so wireguard-go serves the tunnel", error=str(error))
                self._start_program()
        run("ip", "link", "set", self.name, "mtu", str(self.mtu), "up")

    def _start_program(self) -> None:
        if not _TUN.exists():
            _TUN.parent.mkdir(exist_ok=True)
            os.mknod(_TUN, stat.S_IFCHR | 0o600, os.makedev(10, 200))
        environment = {**os.environ, "WG_PROCESS_FOREGROUND": "1"}
        self._process = subprocess.Popen(["wireguard-go", self.name], env=environment)
        deadline = time.monotonic() + _START_SECONDS
        while time.monotonic() < deadline and not self.has_failed():
            with contextlib.suppress(SetupError):
                run("wg", "show", self.name, "listen-port")
                return
            time.sleep(0.05)
        raise SetupError("wireguard-go does not start: load the kernel module wireguard or tun on the node")

    def has_failed(self) -> bool:
        """Return whether wireguard-go has ended."""
        return self._process is not None and self._process.poll() is not None

    def close(self) -> None:
        """End wireguard-go."""
        if self._process is not None:
            self._process.terminate()

    def route(self, cidrs: Iterable[str]) -> None:
        """Make these the only routes into the tunnel."""
        for version in (4, 6):
            wanted = {cidr for cidr in cidrs if address.family(cidr) == version}
            listed = listing("ip", f"-{version}", "-json", "route", "show", "dev", self.name, "protocol", "static")
            present = set(address.prefixes(",".join(route["dst"] for route in listed)))
            lines = [f"route del {cidr} dev {self.name}" for cidr in present - wanted]
            lines += (f"route replace {cidr} dev {self.name} protocol static" for cidr in wanted - present)
            batch("ip", lines, f"-{version}")

    def admit(self, plan: Plan, *, is_active: bool, calling: Mapping[str, str]) -> None:
        """Set the peers, of which a standby has none. Start a handshake at the endpoint of each key in `calling`.

        WireGuard repeats a handshake only after 5 s, unless the peer is new. So those are removed first.
        """
        if calling:
            run("wg", "set", self.name, *(word for key in calling for word in ("peer", key, "remove")))
        lines = ["[Interface]", f"PrivateKey = {self._private_key}", f"ListenPort = {plan.port}"]
        for key, cidrs in plan.peers.items() if is_active else ():
            lines += ("[Peer]", f"PublicKey = {key}", f"AllowedIPs = {', '.join(cidrs)}")
            lines.append(f"PersistentKeepalive = {25 if key in calling else 'off'}")
            if key in calling:
                lines.append(f"Endpoint = {calling[key]}")
        run("wg", "syncconf", self.name, "/dev/stdin", stdin="".join(f"{line}\n" for line in lines))

    def sessions(self) -> dict[str, Session]:
        """Return the peers that have an endpoint, by key."""
        rows = (line.split("\t") for line in run("wg", "show", self.name, "dump").splitlines()[1:])
        return {key: Session(endpoint, int(at)) for key, _, endpoint, _, at, *_ in rows if endpoint != "(none)"}
