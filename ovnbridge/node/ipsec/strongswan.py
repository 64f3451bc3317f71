"""Configures strongSwan to encrypt this node's tunnels.

If IPsec is enabled in NB, ovn-controller writes the peer's chassis name into each tunnel interface. This module loads
one connection for each tunnel, and the keys (`keys.py`), into strongSwan, which runs in its own pod. Unlike
`ovs-monitor-ipsec`, it keeps existing connections when a tunnel is added or removed. If IPsec is disabled, it removes
any remaining keys and kernel state.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import secrets
import time
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from ovnbridge.model.names import ENCRYPTS
from ovnbridge.node.ipsec.keys import CERTIFICATE, TunnelKeys
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.ovs import Changes, LocalSwitch
from ovnbridge.node.reporter import Reporter
from ovnbridge.observe.log import logger
from ovnbridge.ovn.tools import ToolError, run
from ovnbridge.retry import Backoff, wait_for_event

log = logger(__name__)

_KEYS_SECONDS: Final = 60.0
_REPORT_AFTER_SECONDS: Final = 20.0
"""The seconds after which a persistent problem is reported as a Node event."""
_PORTS: Final = {"geneve": "udp/6081", "vxlan": "udp/4789", "stt": "tcp/7471"}
_SELECTORS: Final = tuple(
    f"proto {port.replace('/', f' {side} ')}" for port in _PORTS.values() for side in ("sport", "dport")
)
"""The traffic selectors of tunnels, as `ip xfrm` prints them."""
_STATE: Final = ("src", "127.0.0.1", "dst", "127.0.0.1", "proto", "esp", "spi")
_CONNECTION: Final = """\
  {name} {{
    version = 2
    mobike = no
    dpd_delay = 10s
    proposals = aes256gcm16-prfsha384-ecp256
    local_addrs = {local}
    remote_addrs = {remote}
    local {{
      auth = pubkey
      certs = {certificate}
      id = "CN={chassis}"
    }}
    remote {{
      auth = pubkey
      id = "CN={peer}"
    }}
    children {{
      {name}-in {{
        local_ts = dynamic[{port}]
        remote_ts = dynamic[{protocol}]
        {child}
      }}
      {name}-out {{
        local_ts = dynamic[{protocol}]
        remote_ts = dynamic[{port}]
        {child}
      }}
    }}
  }}
"""
_CHILD: Final = "mode = transport\n        esp_proposals = aes256gcm16-ecp256\n        start_action = trap"


class Tunnel(NamedTuple):
    """A tunnel to encrypt."""

    peer: str
    """The chassis name of the other node."""
    remote: str
    local: str
    kind: str

    @property
    def name(self) -> str:
        """The name of the strongSwan connection."""
        return re.sub(r"[^A-Za-z0-9-]", "-", f"{self.peer}-{self.remote}")


def tunnels(interfaces: Iterable[Mapping[str, Any]]) -> Iterator[Tunnel]:
    """Yield the tunnels to encrypt from OVS Interface rows."""
    for row in interfaces:
        options = row["options"]
        if row["type"] in _PORTS and options.get("remote_name"):
            local_ip = options.get("local_ip", "%any")
            yield Tunnel(options["remote_name"], options["remote_ip"], local_ip, row["type"])


def configuration(chassis: str, wanted: Iterable[Tunnel]) -> str:
    """Return the content of swanctl.conf."""
    connections = (
        _CONNECTION.format(
            name=tunnel.name,
            local=tunnel.local,
            remote=tunnel.remote,
            certificate=CERTIFICATE,
            chassis=chassis,
            peer=tunnel.peer,
            port=_PORTS[tunnel.kind],
            protocol=_PORTS[tunnel.kind].partition("/")[0],
            child=_CHILD,
        )
        for tunnel in sorted(wanted)
    )
    return f"connections {{\n{''.join(connections)}}}\n"


def tunnel_states(policies: str, states: str) -> Iterator[str]:
    """Yield the IDs of the ESP states that protect tunnels. The arguments are the output of `ip -oneline xfrm`."""

    def of_tunnel(line: str) -> bool:
        return "mode transport" in line and any(f"{selector} " in line for selector in _SELECTORS)

    used = set()
    for line in filter(of_tunnel, policies.splitlines()):
        if policy := re.match(r"src ([^/ ]+)\S* dst ([^/ ]+).* reqid (\d+)", line):
            used.add(policy.groups())
    for line in states.splitlines():
        state = re.match(r"src (\S+) dst ([^\s\\]+).*?proto esp spi (\w+) reqid (\d+) mode transport", line)
        if state is None:
            continue
        source, destination, spi, request_id = state.groups()
        if of_tunnel(line) or (source, destination, request_id) in used:
            yield f"src {source} dst {destination} proto esp spi {spi}"


class StrongSwan:
    """Controls the node's strongSwan daemon, which reads `directory` at start and on reload. All methods block."""

    def __init__(self, directory: Path, socket: Path) -> None:
        self._directory = directory
        self._socket = socket
        self._loaded: tuple[str, ...] = ()
        self._known: frozenset[str] = frozenset()
        self._trusted: frozenset[Path] = frozenset()

    def load(self, chassis: str, wanted: Iterable[Tunnel]) -> bool:
        """Load the current keys and these tunnels. Return whether anything changed. Raises ToolError."""
        wanted = frozenset(wanted)
        file = self._directory / "swanctl.conf"
        text = configuration(chassis, wanted)
        if not file.exists() or file.read_text() != text:
            new = file.with_suffix(".new")
            new.write_text(text)
            new.replace(file)
        files = (*sorted(self._directory.glob("x509*/*")), *self._directory.glob("private/*"))
        state = (text, *(f"{path} {path.stat().st_mtime_ns}" for path in files))
        if state == self._loaded:
            return False
        trusted = frozenset(self._directory.glob("x509ca/*"))
        # Without --clear, strongSwan keeps trusting a removed CA.
        self._swanctl("--load-all", "--noprompt", *(["--clear"] if self._trusted - trusted else []))
        names = frozenset(tunnel.name for tunnel in wanted)
        for name in self._known - names:
            with contextlib.suppress(ToolError):  # the connection was never established
                self._swanctl("--terminate", "--ike", name, "--force")
        self._loaded = state
        self._known = names
        self._trusted = trusted
        return True

    def forget(self) -> None:
        """Remove the tunnels' policies and states from the kernel. Those of other VPNs stay. Raises ToolError."""
        (self._directory / "swanctl.conf").unlink(missing_ok=True)
        policies = run("ip", "-oneline", "xfrm", "policy")
        for state in tunnel_states(policies, run("ip", "-oneline", "xfrm", "state", "list", "nokeys")):
            run("ip", "xfrm", "state", "deleteall", *state.split())
        for selector in _SELECTORS:
            run("ip", "xfrm", "policy", "deleteall", *selector.split())

    def _swanctl(self, *words: str) -> None:
        try:
            run("env", f"SWANCTL_DIR={self._directory}", "swanctl", *words, "--uri", f"unix://{self._socket}")
        except ToolError as error:  # earlier lines are warnings about unused plug-ins
            raise ToolError(f"strongSwan: {str(error).splitlines()[-1]}") from None


def check_kernel() -> None:
    """Raise ToolError if the kernel does not support ESP with AES-GCM."""
    number = f"0x{secrets.randbits(31) | 1 << 30:x}"
    cipher = ("aead", "rfc4106(gcm(aes))", f"0x{secrets.token_hex(36)}", "128")
    try:
        run("ip", "xfrm", "state", "add", *_STATE, number, "mode", "transport", *cipher)
        run("ip", "xfrm", "state", "delete", *_STATE, number)
    except ToolError as error:
        modules = "it needs the modules xfrm_user, esp4 (esp6 for IPv6) and gcm"
        raise ToolError(f"this kernel cannot encrypt packets ({error}): {modules}") from None


class Encryption:
    """Reconciles the node's IPsec keys and connections with its tunnels."""

    def __init__(
        self,
        *,
        switch: LocalSwitch,
        kernel: Kernel,
        reporter: Reporter,
        keys: TunnelKeys,
        daemon: StrongSwan,
        wanted: bool,
    ) -> None:
        self._switch = switch
        self._kernel = kernel
        self._reporter = reporter
        self._keys = keys
        self._daemon = daemon
        self._wanted = wanted
        self._dirty = asyncio.Event()
        self._since = 0.0
        self._reported = False
        self.problem = "this node has no certificate for encrypted tunnels yet" if wanted else ""
        """Why the node cannot encrypt its tunnels, or ""."""

    async def run(self) -> None:
        """Reconcile until cancelled. If IPsec is disabled, clean up and return."""
        await self._switch.synced()
        if not self._wanted:
            await self._clean_up()
            return
        self._switch.subscribe(self._on_rows)
        self._since = time.monotonic()
        renewed = -_KEYS_SECONDS
        annotated = False
        backoff = Backoff(first=2.0, longest=30.0, jitter=False)
        while True:
            self._dirty.clear()
            try:
                if self.problem or time.monotonic() - renewed >= _KEYS_SECONDS:
                    await self._renew()
                    renewed = time.monotonic()
                loaded = await self._kernel.run(self._daemon.load, self._chassis, self._tunnels())
                if loaded:
                    log.info("encrypted tunnels", number=len(self._tunnels()))
            except (ToolError, OSError) as error:
                self._report_failure(str(error))
            else:
                backoff.reset()
                self.problem = ""
                self._reported = False
                annotated = annotated or await self._reporter.annotate_node({ENCRYPTS: "true"})
            await wait_for_event(self._dirty, backoff.next() if self.problem else _KEYS_SECONDS)

    @property
    def _chassis(self) -> str:
        return self._switch.external_ids().get("system-id", "")

    def _tunnels(self) -> frozenset[Tunnel]:
        return frozenset(tunnels(self._switch.interfaces()))

    def _on_rows(self, changes: Changes) -> None:
        if any((change.new or change.old)["type"] in _PORTS for change in changes.get("Interface", {}).values()):
            self._dirty.set()

    async def _renew(self) -> None:
        if self._switch.userspace:
            raise ToolError("IPsec needs the kernel datapath: a userspace datapath bypasses the kernel's encryption")
        if self.problem:
            await self._kernel.run(check_kernel)
        if reason := await self._kernel.run(self._keys.look, self._chassis):
            log.warning("certificate for encrypted tunnels not renewed", reason=reason)

    async def _clean_up(self) -> None:
        try:
            if await self._kernel.run(self._keys.forget):
                await self._reporter.mark_node(labels={}, annotations={ENCRYPTS: None})
                await self._kernel.run(self._daemon.forget)
                log.info("tunnels are not encrypted any more")
        except (ToolError, OSError) as error:
            log.warning("keys of encrypted tunnels not removed", error=error)

    def _report_failure(self, problem: str) -> None:
        now = time.monotonic()
        if not self.problem:
            self._since = now
        if problem != self.problem:
            log.warning("tunnels of this node cannot be encrypted", reason=problem)
        self.problem = problem
        if not self._reported and now - self._since > _REPORT_AFTER_SECONDS:
            self._reporter.node_event(reason="TunnelsNotEncrypted", message=problem)
            self._reported = True
