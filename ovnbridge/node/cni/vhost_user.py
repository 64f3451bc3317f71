"""Validates the request for a vhost-user interface, and prepares its socket's directory.

The program in the pod listens on a socket in an emptyDir volume. ovs-vswitchd is the client, so it connects again after
a restart of either side. The pod gets no kernel interface.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final, NamedTuple

from ovnbridge.node.cni.attachment import Attachment
from ovnbridge.node.cni.request import FAILED, INVALID_CONFIG, INVALID_POD, TRY_AGAIN_LATER, CniError, Request
from ovnbridge.node.linux import socket_mounts
from ovnbridge.node.names import VHOST_MTU, VHOST_SOCKETS, VHOST_USER
from ovnbridge.node.ovs import LocalSwitch

_KUBEVIRT_VOLUME: Final = "vhostuser-sockets"
_VOLUME_NAME: Final = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")
_SOCKET_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,59}")
"""One component of a path. With the directory before it, the longest fits the 107 bytes of a socket's address."""
_UID: Final = re.compile(r"[0-9a-zA-Z-]+")
_STAGE: Final = "prepare-dpdk"


class Socket(NamedTuple):
    """The place of a vhost-user socket in its pod."""

    volume: str
    name: str

    def __str__(self) -> str:
        return f"{self.volume}/{self.name}"


def socket_of(request: Request) -> Socket:
    """Return the requested socket. Raises CniError if the attachment is invalid."""
    if request.device_id:
        raise _invalid("deviceID and the vhost_user keys exclude each other. Remove one of them")
    if request.vhost_user_consumption == "kubevirt":
        socket = Socket(_KUBEVIRT_VOLUME, request.interface)
    elif request.vhost_user_consumption:
        raise _invalid(f"vhost_user_socket_consumption is {request.vhost_user_consumption!r}. Use kubevirt, or omit it")
    else:
        socket = Socket(request.vhost_user_socket_volume, request.vhost_user_socket)
    if not _VOLUME_NAME.fullmatch(socket.volume):
        raise _invalid(f"vhost_user_socket_volume_name is {socket.volume!r}. Name an emptyDir volume of the pod")
    if not _SOCKET_NAME.fullmatch(socket.name):
        allowed = "at most 60 letters, digits, dots, hyphens and underscores"
        raise _invalid(f"vhost_user_socket_name is {socket.name!r}. Write a file name of {allowed}")
    return socket


def port_ids(request: Request, attachment: Attachment, host: str, switch: LocalSwitch) -> dict[str, str]:
    """Return the additional external_ids of the port. Raises CniError unless this node can give it the socket."""
    socket = str(socket_of(request))
    if not any(row["type"] == "dpdk" for row in switch.interfaces()):
        remedy = "Give the pod the nodeSelector ovn.kubernetes.io/ovs_dp_type=userspace, or check ovs-ovn-dpdk here"
        raise CniError(TRY_AGAIN_LATER, "this node does not run DPDK", remedy, stage=_STAGE)
    for row in switch.interfaces():
        ids = row["external_ids"]
        if row["name"] != host and (ids.get("pod_netns"), ids.get(VHOST_USER)) == (request.netns, socket):
            raise _invalid(f"another interface of the pod has the socket {socket}. Give each attachment its own name")
    return {VHOST_USER: socket, VHOST_MTU: str(attachment.mtu)}


def share_volume(request: Request, attachment: Attachment, host: str, kubelet_directory: Path) -> None:
    """Mount the pod's volume where ovs-vswitchd looks for the socket. Blocking. Raises CniError."""
    volume = socket_of(request).volume
    uid = request.pod_uid or attachment.pod_uid  # the directory of a static pod has the runtime's UID
    pod_directory = kubelet_directory / "pods" / uid
    if not _UID.fullmatch(uid) or not pod_directory.is_dir():
        remedy = "Set the chart values HYBRID_DPDK and kubelet_conf.KUBELET_DIR"
        raise CniError(FAILED, f"the agent does not see the pod in {kubelet_directory}", remedy, stage=_STAGE)
    source = pod_directory / "volumes/kubernetes.io~empty-dir" / volume
    if not source.is_dir():
        remedy = "Add it to the pod, and mount it in a container"
        raise CniError(INVALID_POD, f"the pod has no emptyDir volume {volume}", remedy, stage=_STAGE)
    try:
        socket_mounts.mount(source, Path(VHOST_SOCKETS, host))
    except OSError as error:
        raise CniError(FAILED, f"cannot mount the volume {volume}", str(error), stage=_STAGE) from None


def problems(host: str) -> list[str]:
    """Return what differs from the result of `share_volume`. Blocking. Raises OSError."""
    if socket_mounts.is_mounted(Path(VHOST_SOCKETS, host)):
        return []
    return ["the volume of the vhost-user socket is not mounted"]


def _invalid(problem: str) -> CniError:
    return CniError(INVALID_CONFIG, "invalid vhost-user attachment", problem, stage="validate-request")
