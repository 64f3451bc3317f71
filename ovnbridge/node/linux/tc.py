"""Rate limits and disturbances of one pod interface, as queueing disciplines of the kernel. Blocking.

`shaping/pods` calls `shape` in worker threads. A token bucket on the node's end of the veth pair holds back what the
pod receives, one on the pod's end what it sends. So limits work with each datapath of Open vSwitch, leave the other
direction alone, and treat TCP and UDP alike. Policing, which Kube-OVN uses for what pods send, drops packets instead,
and TCP then stays far below the limit.
"""

from __future__ import annotations

import errno
import struct
import time
from pathlib import Path
from typing import Any, Final

import msgspec
from pyroute2.netlink import NLM_F_CREATE, NLM_F_REPLACE
from pyroute2.netlink.rtnl import RTM_DELQDISC, RTM_GETQDISC, RTM_NEWQDISC, TC_H_ROOT
from pyroute2.netlink.rtnl.tcmsg import tcmsg

from ovnbridge.node.linux import netns
from ovnbridge.node.linux.netlink import Netlink, NetlinkError, split
from ovnbridge.node.linux.veth import read_link
from ovnbridge.node.plan import HostLink

_BUCKET, _DISTURBANCE, _INNER_BUCKET = 0xB0010000, 0xB0020000, 0xB0030000
"""Handles: by them the kernel knows which discipline is changed and which replaced. Open vSwitch uses 1:0."""
_SPLITS: Final = 0x00100000
"""In the handle of a bucket that splits segments. What waits in another may be too large for it, and would stop it for
ever: so it replaces the other with all that waits, which TCP sends again."""
NOTIFICATIONS: Final = 0x8
"""The kernel's group for them."""
_OWN, _MOST_REQUESTS = 0xB0000000, 16
"""Sequence numbers of the requests of `shape`. The kernel repeats them in its notifications."""
_LINK_AND_HANDLE: Final = struct.Struct("=iI")
_TICKS: Final = 1_000_000_000 // 64
"""A second in the kernel's units."""
_ETHERNET: Final = 1
_HEADER: Final = 22
"""Bytes before a packet: Ethernet with two tags."""
_MOST: Final = 2**32 - 1
_SECONDS_QUEUED: Final = 0.05
_SECONDS_SAVED: Final = 0.02
_LEAST_QUEUE: Final = 1 << 16
"""Bytes: a segment as large as TCP hands it over must fit."""
_LEAST_BURST: Final = 10_000
"""Bytes: a packet of a large MTU must fit."""
_SPLIT_BELOW: Final = 125_000_000
"""Bytes a second: from there on, to split segments costs more than the limit leaves."""
_PACKETS: Final = 1000


class Rate(msgspec.Struct, frozen=True):
    """A limit in bytes a second; `burst` bytes may pass at once after silence, 0 for a proper default."""

    rate: int
    burst: int = 0


class Disturbance(msgspec.Struct, frozen=True):
    """Delay in seconds, loss from 0 to 1; `limit` packets wait at most."""

    latency: float = 0
    jitter: float = 0
    loss: float = 0
    limit: int = 0


class Shape(msgspec.Struct, frozen=True):
    """What is done to the traffic of an interface, seen from the pod; None for nothing."""

    ingress: Rate | None = None
    egress: Rate | None = None
    disturbance: Disturbance | None = None
    """Of what the pod sends."""


class CannotDisturb(Exception):
    """The node's kernel has no netem; the rates are in force."""


def shape(host: str, path: str, wanted: Shape) -> None:
    """Make it so on both ends of a pair. Raises NamespaceGone, NetlinkError, CannotDisturb."""
    with Netlink(sequence=_OWN) as outside:
        link = _host_end(outside, host)
        _set(outside, link.index, [_bucket(link.index, wanted.ingress, link.mtu)] if wanted.ingress else [])
        with netns.entered(path), Netlink(sequence=_OWN) as inside:
            index = link.peer_index
            bucket = [_bucket(index, wanted.egress, link.mtu)] if wanted.egress else []
            if wanted.disturbance is None:
                _set(inside, index, bucket)
                return
            inner = [_bucket(index, wanted.egress, link.mtu, _INNER_BUCKET, _DISTURBANCE + 1)] if wanted.egress else []
            try:
                if not inner:  # a bucket of before may be inside
                    _set(inside, index, [])
                _set(inside, index, [_netem(index, wanted.disturbance), *inner])
            except NetlinkError as error:
                if error.errno != errno.ENOENT:
                    raise
                _set(inside, index, bucket)
                raise CannotDisturb from None


def rates(host: str, path: str) -> dict[str, int]:
    """Bytes a second of our token buckets, by `ingress` and `egress`. Raises NamespaceGone, NetlinkError."""
    with Netlink() as outside:
        link = _host_end(outside, host)
        with netns.entered(path), Netlink() as inside:
            ends = {"ingress": (outside, link.index), "egress": (inside, link.peer_index)}
            return {way: _rate(bucket) for way, end in ends.items() for bucket in _buckets(*end)}


def changed_by_others(data: bytes) -> bool:
    """Whether these notifications tell that somebody else changed or removed a queueing discipline of ours."""
    return any(
        kind in (RTM_NEWQDISC, RTM_DELQDISC)
        and not _OWN < sequence < _OWN + _MOST_REQUESTS
        and _link_and_handle(payload)[1] in (_BUCKET, _DISTURBANCE, _INNER_BUCKET)
        for kind, _, sequence, payload in split(data)
    )


def _host_end(socket: Netlink, host: str) -> HostLink:
    link = read_link(socket, host)
    if link is None:
        raise netns.NamespaceGone(f"interface {host} is gone")
    return link


def _buckets(socket: Netlink, index: int) -> list[Any]:
    wanted = ((index, _BUCKET), (index, _INNER_BUCKET))
    every = _message(RTM_GETQDISC, 0, 0, 0, 0, [])
    return socket.dump(every, reply=RTM_NEWQDISC, keep=lambda payload: _link_and_handle(payload) in wanted)


def _rate(bucket: Any) -> int:
    """0 for another kind of discipline that somebody gave our handle."""
    return int(bucket.get(("TCA_OPTIONS", "TCA_TBF_PARMS", "rate"))) if bucket.get("TCA_KIND") == "tbf" else 0


def _link_and_handle(payload: bytes) -> tuple[int, int]:
    index, handle = _LINK_AND_HANDLE.unpack_from(payload, 4)
    return index, handle & ~_SPLITS


def counters() -> tuple[float, dict[str, tuple[int, int]]]:
    """The time in seconds, and of each interface of the node what has come from it and gone to it in bytes."""
    lines = Path("/proc/thread-self/net/dev").read_text().splitlines()[2:]
    found = {name.strip(): rest.split() for name, _, rest in (line.partition(":") for line in lines)}
    return time.monotonic(), {name: (int(fields[0]), int(fields[8])) for name, fields in found.items()}


def _set(socket: Netlink, index: int, disciplines: list[Any]) -> None:
    if disciplines:
        socket.apply(disciplines)
    else:
        nothing = _message(RTM_DELQDISC, 0, index, TC_H_ROOT, 0, [])
        socket.apply([nothing], tolerate=(errno.ENOENT, errno.EINVAL))


def _bucket(index: int, limit: Rate, mtu: int, handle: int = _BUCKET, parent: int = TC_H_ROOT) -> Any:
    """A token bucket (tbf). It splits large segments before they wait, so that it follows a changed rate at once."""
    burst = max(limit.burst or int(limit.rate * _SECONDS_SAVED), _LEAST_BURST)
    parameters = {
        "rate": limit.rate,
        "rate___reserved": _ETHERNET,
        "limit": min(burst + max(int(limit.rate * _SECONDS_QUEUED), _LEAST_QUEUE), _MOST),
        "buffer": min(burst * _TICKS // limit.rate, _MOST),
    }
    if limit.rate <= _SPLIT_BELOW:  # what does not fit through at the peak rate is split
        parameters |= {"peak": _MOST, "peak___reserved": _ETHERNET, "mtu": (mtu + _HEADER) * _TICKS // _MOST + 1}
        handle |= _SPLITS
    options = {"attrs": [("TCA_TBF_PARMS", parameters)]}
    return _message(RTM_NEWQDISC, handle, index, parent, _REPLACE, [("TCA_KIND", "tbf"), ("TCA_OPTIONS", options)])


def _netem(index: int, wanted: Disturbance) -> Any:
    options = {
        "delay": min(int(wanted.latency * _TICKS), _MOST),
        "jitter": min(int(wanted.jitter * _TICKS), _MOST),
        "loss": int(wanted.loss * _MOST),
        "limit": wanted.limit or _PACKETS,
    }
    attrs = [("TCA_KIND", "netem"), ("TCA_OPTIONS", options)]
    return _message(RTM_NEWQDISC, _DISTURBANCE, index, TC_H_ROOT, _REPLACE, attrs)


_REPLACE: Final = NLM_F_CREATE | NLM_F_REPLACE


def _message(kind: int, handle: int, index: int, parent: int, flags: int, attrs: list[Any]) -> Any:
    message = tcmsg()
    message["header"]["type"] = kind
    message["header"]["flags"] = flags
    message["index"], message["handle"], message["parent"] = index, handle, parent
    message["attrs"] = attrs
    return message
