"""Applies rate limits and netem settings to a pod interface, using qdiscs. Blocking.

A token bucket on the host end of the veth pair limits what the pod receives, and one on the pod's end limits what it
sends. This works with every OVS datapath, keeps the directions independent, and treats TCP and UDP alike. Kube-OVN
polices pod egress instead, which drops packets and keeps TCP far below the limit.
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

from ovnbridge.former import former_names
from ovnbridge.node.linux import netns
from ovnbridge.node.linux.netlink_socket import Netlink, NetlinkError, split
from ovnbridge.node.linux.veth import read_link
from ovnbridge.node.plan import HostLink

_BUCKET = 0xB0010000
_NETEM = 0xB0020000
_INNER_BUCKET = 0xB0030000
"""The qdisc handles. The kernel changes a qdisc with the same handle and replaces any other. Open vSwitch uses 1:0."""
_SPLITS: Final = 0x00100000
"""The handle bit of a bucket that splits GSO segments.

A segment queued in a non-splitting bucket could be too large for a splitting one and block it forever. A different
handle makes the kernel replace the qdisc and drop its queue, which TCP retransmits.
"""
NOTIFICATIONS: Final = 0x8
"""The netlink group RTMGRP_TC."""
_OWN = 0xB0000000
_MAX_REQUESTS = 16
"""The range of sequence numbers that `shape` uses. The kernel repeats them in its notifications."""
_LINK_AND_HANDLE: Final = struct.Struct("=iI")
_TICKS: Final = 1_000_000_000 // 64
"""The number of scheduler ticks in a second."""
_ETHERNET: Final = 1
_HEADER: Final = 22
"""The size in bytes of an Ethernet header with two VLAN tags."""
_MAX_UINT32: Final = 2**32 - 1
_SECONDS_QUEUED: Final = 0.05
_SECONDS_SAVED: Final = 0.02
_LEAST_QUEUE: Final = 1 << 16
"""The minimum queue size in bytes, which fits one GSO segment."""
_LEAST_BURST: Final = 10_000
"""The minimum burst in bytes, which fits one jumbo frame."""
_SPLIT_BELOW: Final = 125_000_000
"""The rate in bytes per second above which splitting segments is too slow to reach the limit."""
_PACKETS: Final = 1000


class Rate(msgspec.Struct, frozen=True):
    """A limit in bytes per second. `burst` is in bytes, and 0 selects a default."""

    rate: int
    burst: int = 0


class Netem(msgspec.Struct, frozen=True):
    """The netem settings: latency and jitter in seconds, loss from 0 to 1, and the queue limit in packets."""

    latency: float = 0
    jitter: float = 0
    loss: float = 0
    limit: int = 0


class Shape(msgspec.Struct, frozen=True):
    """The traffic shaping of an interface, with directions as the pod sees them. None disables a part."""

    ingress: Rate | None = None
    egress: Rate | None = None
    disturbance: Netem | None = None
    """The netem settings, which apply to pod egress."""


class NetemUnavailable(Exception):
    """The kernel has no netem. The rate limits were applied."""


def shape(host: str, path: str, wanted: Shape) -> None:
    """Configure the qdiscs on both ends of a veth pair. Raises NamespaceGone, NetlinkError, NetemUnavailable."""
    with Netlink(sequence=_OWN) as outside:
        link = _host_end(outside, host)
        ingress_qdiscs = [_bucket(link.index, wanted.ingress, link.mtu)] if wanted.ingress else []
        _set(outside, link.index, ingress_qdiscs)
        with netns.entered(path), Netlink(sequence=_OWN) as inside:
            index = link.peer_index
            bucket = [_bucket(index, wanted.egress, link.mtu)] if wanted.egress else []
            if wanted.disturbance is None:
                _set(inside, index, bucket)
                return
            inner = [_bucket(index, wanted.egress, link.mtu, _INNER_BUCKET, _NETEM + 1)] if wanted.egress else []
            try:
                if not inner:  # remove any earlier bucket under netem
                    _set(inside, index, [])
                _set(inside, index, [_netem(index, wanted.disturbance), *inner])
            except NetlinkError as error:
                if error.errno != errno.ENOENT:
                    raise
                _set(inside, index, bucket)
                raise NetemUnavailable from None


def rates(host: str, path: str) -> dict[str, int]:
    """Return the token bucket rates in bytes per second, by direction. Raises NamespaceGone, NetlinkError."""
    with Netlink() as outside:
        link = _host_end(outside, host)
        with netns.entered(path), Netlink() as inside:
            ends = {"ingress": (outside, link.index), "egress": (inside, link.peer_index)}
            return {way: _rate(bucket) for way, end in ends.items() for bucket in _buckets(*end)}


def changed_by_others(data: bytes) -> bool:
    """Return whether notifications show that another process changed or removed one of these qdiscs."""
    return any(
        kind in (RTM_NEWQDISC, RTM_DELQDISC)
        and not _OWN < sequence < _OWN + _MAX_REQUESTS
        and _link_and_handle(payload)[1] in (_BUCKET, _NETEM, _INNER_BUCKET)
        for kind, _, sequence, payload in split(data)
    )


def _host_end(socket: Netlink, host: str) -> HostLink:
    link = read_link(socket, host)
    if link is None:
        raise netns.NamespaceGone(f"interface {host} is gone")
    return link


def _buckets(socket: Netlink, index: int) -> list[Any]:
    wanted = ((index, _BUCKET), (index, _INNER_BUCKET))
    request = _message(RTM_GETQDISC, 0, 0, 0, 0, [])
    return socket.dump(request, reply=RTM_NEWQDISC, keep=lambda payload: _link_and_handle(payload) in wanted)


def _rate(bucket: Any) -> int:
    """Return a bucket's rate, or 0 if another kind of qdisc has its handle."""
    if bucket.get("TCA_KIND") != "tbf":
        return 0
    return int(bucket.get(("TCA_OPTIONS", "TCA_TBF_PARMS", "rate")))


def _link_and_handle(payload: bytes) -> tuple[int, int]:
    index, handle = _LINK_AND_HANDLE.unpack_from(payload, 4)
    return index, handle & ~_SPLITS


def counters() -> tuple[float, dict[str, tuple[int, int]]]:
    """Return the monotonic time, and the received and transmitted bytes of each host interface."""
    lines = Path("/proc/thread-self/net/dev").read_text().splitlines()[2:]
    totals = {}
    for line in lines:
        name, _, rest = line.partition(":")
        fields = rest.split()
        totals[name.strip()] = (int(fields[0]), int(fields[8]))
    return time.monotonic(), totals


def _set(socket: Netlink, index: int, disciplines: list[Any]) -> None:
    if disciplines:
        socket.apply(disciplines)
    else:
        nothing = _message(RTM_DELQDISC, 0, index, TC_H_ROOT, 0, [])
        socket.apply([nothing], tolerate=(errno.ENOENT, errno.EINVAL))


def _bucket(index: int, limit: Rate, mtu: int, handle: int = _BUCKET, parent: int = TC_H_ROOT) -> Any:
    """Build a request for a token bucket (tbf). It splits segments before queueing, so rate changes apply at once."""
    burst = max(limit.burst or int(limit.rate * _SECONDS_SAVED), _LEAST_BURST)
    parameters = {
        "rate": limit.rate,
        "rate___reserved": _ETHERNET,
        "limit": min(burst + max(int(limit.rate * _SECONDS_QUEUED), _LEAST_QUEUE), _MAX_UINT32),
        "buffer": min(burst * _TICKS // limit.rate, _MAX_UINT32),
    }
    if limit.rate <= _SPLIT_BELOW:  # a peak rate makes tbf split segments larger than the MTU
        parameters |= {
            "peak": _MAX_UINT32,
            "peak___reserved": _ETHERNET,
            "mtu": (mtu + _HEADER) * _TICKS // _MAX_UINT32 + 1,
        }
        handle |= _SPLITS
    options = {"attrs": [("TCA_TBF_PARMS", parameters)]}
    return _message(RTM_NEWQDISC, handle, index, parent, _REPLACE, [("TCA_KIND", "tbf"), ("TCA_OPTIONS", options)])


def _netem(index: int, wanted: Netem) -> Any:
    options = {
        "delay": min(int(wanted.latency * _TICKS), _MAX_UINT32),
        "jitter": min(int(wanted.jitter * _TICKS), _MAX_UINT32),
        "loss": int(wanted.loss * _MAX_UINT32),
        "limit": wanted.limit or _PACKETS,
    }
    attrs = [("TCA_KIND", "netem"), ("TCA_OPTIONS", options)]
    return _message(RTM_NEWQDISC, _NETEM, index, TC_H_ROOT, _REPLACE, attrs)


_REPLACE: Final = NLM_F_CREATE | NLM_F_REPLACE


def _message(kind: int, handle: int, index: int, parent: int, flags: int, attrs: list[Any]) -> Any:
    message = tcmsg()
    message["header"]["type"] = kind
    message["header"]["flags"] = flags
    message["index"] = index
    message["handle"] = handle
    message["parent"] = parent
    message["attrs"] = attrs
    return message


former_names(__name__, CannotDisturb="NetemUnavailable", Disturbance="Netem")
