"""Exchanges heartbeats with the gateway's other pods. Those of the active one also say where its peers are.

Only the addresses in the plan pass the pod's rules, and port security keeps the tenant's pods from forging them.
"""

from __future__ import annotations

import contextlib
import itertools
import socket
import time
from collections.abc import Iterator, Mapping
from typing import Annotated, Final

import msgspec

from ovnbridge.gateway.nat.election import Heartbeat
from ovnbridge.gateway.vpn.rules import heartbeat_port
from ovnbridge.model import vpn_plan
from ovnbridge.model.vpn_plan import Plan
from ovnbridge.node.linux import netlink

_ENDPOINTS_IN_BEAT: Final = 8
_MAX_DATAGRAMS: Final = 256
_Endpoint = Annotated[str, msgspec.Meta(pattern=r"^(\[[0-9a-f:.]{2,45}\]|[0-9.]{7,15}):[0-9]{1,5}\Z")]


class _Message(msgspec.Struct):
    beat: Heartbeat
    endpoints: dict[str, _Endpoint] = {}


class Partners:
    """The socket, and what it has heard. `endpoints` has the last known endpoint of each key. Raises OSError."""

    def __init__(self, plan: Plan) -> None:
        self.endpoints: dict[str, str] = {}
        self._port = heartbeat_port(plan)
        self._socket = socket.socket(netlink.family(plan.own), socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self._socket.bind((plan.own, self._port))
        self._heard: dict[int, tuple[float, Heartbeat]] = {}
        self._unsent: Iterator[str] = iter(())

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def send(self, plan: Plan, beat: Heartbeat) -> None:
        """Send a heartbeat. The endpoints take turns, so that it fits into one packet."""
        keys = list(itertools.islice(self._unsent, _ENDPOINTS_IN_BEAT)) if beat.active else []
        if len(keys) < _ENDPOINTS_IN_BEAT:
            self._unsent = iter(list(self.endpoints))
        message = _Message(beat, {key: self.endpoints[key] for key in keys if key in self.endpoints})
        for partner in plan.partners:
            with contextlib.suppress(OSError):  # The detection time covers a lost one.
                self._socket.sendto(msgspec.json.encode(message), (partner, self._port))

    def heard(self, plan: Plan, seconds: float) -> list[Heartbeat]:
        """Return the last heartbeat of each pod that sent one in this time."""
        with contextlib.suppress(OSError):  # The loop ends when the socket is empty.
            for _ in range(_MAX_DATAGRAMS):
                if message := vpn_plan.decoded(self._socket.recv(2048), _Message):
                    self._heard[message.beat.sender] = time.monotonic(), message.beat
                    self.learn(plan, message.endpoints)
        self._heard = {sender: last for sender, last in self._heard.items() if time.monotonic() - last[0] < seconds}
        return [beat for _, beat in self._heard.values()]

    def learn(self, plan: Plan, endpoints: Mapping[str, str]) -> None:
        """Remember the endpoints of the plan's peers, and forget all others."""
        self.endpoints = {key: at for key, at in {**self.endpoints, **endpoints}.items() if key in plan.peers}
