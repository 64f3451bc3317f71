"""Answers `iptables-save` in a gateway pod, for scripts that read the chains of Kube-OVN's gateways.

The rules are in nftables, which iptables cannot list, and a single pod lacks the capability to read them. So the node
agent listens on an abstract Unix socket in the pod's network namespace. To each client it sends the rules that it has
written last, as the iptables rules with the same effect. The image's `iptables-save` is that client in a gateway pod.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Iterator
from typing import Final

from ovnbridge.gateway.nat.ruleset import TABLE
from ovnbridge.gateway.nat.wanted import Interfaces, Wanted
from ovnbridge.model import address
from ovnbridge.model.nat_gateway import DNAT, FIP, SNAT

SOCKET: Final = "\0ovnbridge-iptables-save"
_SEND_SECONDS: Final = 10.0
_BUILT_IN_CHAINS: Final = ("PREROUTING", "INPUT", "OUTPUT", "POSTROUTING")
_JUMPS: Final = {
    "PREROUTING": ("DNAT_FILTER",),
    "POSTROUTING": ("SNAT_FILTER",),
    "DNAT_FILTER": ("EXCLUSIVE_DNAT", "SHARED_DNAT"),
    "SNAT_FILTER": ("EXCLUSIVE_SNAT", "SHARED_SNAT", "HAIRPIN_SNAT"),
}


def text(wanted: Wanted, interfaces: Interfaces) -> str:
    """Return the IPv4 rules of a pod in the format of `iptables-save -t nat`."""
    chains = sorted(target for targets in _JUMPS.values() for target in targets)
    lines = [f"# The equivalent of the nftables table {TABLE}, without counters", "*nat"]
    lines += [f":{chain} ACCEPT [0:0]" for chain in _BUILT_IN_CHAINS]
    lines += [f":{chain} - [0:0]" for chain in chains]
    lines += [f"-A {chain} -j {target}" for chain, targets in _JUMPS.items() for target in targets]
    lines += _rules(wanted, interfaces)
    return "\n".join((*lines, "COMMIT", ""))


def _rules(wanted: Wanted, interfaces: Interfaces) -> Iterator[str]:
    rules = [rule for rule in wanted.translations if address.host_family(rule.external) == 4]
    for rule in rules:
        if rule.kind == FIP:
            yield f"-A EXCLUSIVE_DNAT -d {rule.external}/32 -j DNAT --to-destination {rule.internal}"
            yield f"-A EXCLUSIVE_SNAT -s {rule.internal}/32 -j SNAT --to-source {rule.external}"
        elif rule.kind == DNAT:
            match = f"-d {rule.external}/32 -p {rule.protocol} -m {rule.protocol} --dport {rule.external_port}"
            yield f"-A SHARED_DNAT {match} -j DNAT --to-destination {rule.internal}:{rule.internal_port}"
    sources = [(address.network(rule.internal), rule.external) for rule in rules if rule.kind == SNAT]
    for network, eip in sorted(sources, key=lambda source: -source[0].prefixlen):
        match = f"-s {network} " if network.prefixlen else ""
        yield f"-A SHARED_SNAT {match}-o {interfaces.outer} -j SNAT --to-source {eip} --random-fully"
    for eip in (host for binding in wanted.bindings for host in binding.hosts if address.host_family(host) == 4):
        match = f"-o {interfaces.inner} -m mark --mark 0x1/0x1 -m conntrack --ctstate DNAT --ctorigdst {eip}"
        yield f"-A HAIRPIN_SNAT {match} -j SNAT --to-source {eip} --random-fully"


def listen() -> socket.socket:
    """Return the listening socket of the calling thread's network namespace. Raises OSError."""
    listener = socket.socket(socket.AF_UNIX)
    try:
        listener.bind(SOCKET)
        listener.listen()
    except OSError:
        listener.close()
        raise
    listener.setblocking(False)
    return listener


class Server:
    """Serves one client at a time, so that the pod cannot use up the agent's descriptors. `rules` can be replaced."""

    def __init__(self, listener: socket.socket, rules: tuple[Wanted, Interfaces]) -> None:
        self.rules = rules
        self._task = asyncio.create_task(self._serve(listener))
        self._task.add_done_callback(lambda _: listener.close())

    def stop(self) -> None:
        """Close the socket, which would keep the network namespace of a deleted pod alive."""
        self._task.cancel()

    async def _serve(self, listener: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        while True:
            with contextlib.suppress(OSError):  # That includes the timeout.
                client, _ = await loop.sock_accept(listener)
                with client:
                    async with asyncio.timeout(_SEND_SECONDS):
                        await loop.sock_sendall(client, text(*self.rules).encode())
            await asyncio.sleep(0.1)  # A client in a loop must not occupy the agent.
