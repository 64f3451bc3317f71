"""Maintains the labels `ovn-nb-leader`, `ovn-sb-leader` and `ovn-northd-leader` on the pods of `ovn-central`.

Services and programs written for Kube-OVN select the leader by them. Each daemon's supervisor maintains one label. It
also corrects the other pods: a pod on a failed node cannot remove its label, and stays Ready for most of a minute. A
pod of an older release sets no label, so a follower labels it when it leads.
"""

from __future__ import annotations

import enum
import math
import os
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, NamedTuple

from ovnbridge.kube import access, blocking
from ovnbridge.ovn import raft
from ovnbridge.ovn.control import Busy, ControlError, Rejected, call
from ovnbridge.ovn.databases import Database
from ovnbridge.ovn.tools import log_line

_POLL_SECONDS: Final = 0.5
_LEADER_POLLS: Final = 4
"""A leader asks only at each fourth poll. Its successor takes the label away."""
_RESYNC_SECONDS: Final = 5.0
"""The seconds after which the leader compares the labels again, because a former leader may have changed them."""
_FOLLOWER_RESYNC_SECONDS: Final = 60.0
_RETRY_SECONDS: Final = 2.0
_REPLY_SECONDS: Final = 5.0


class Role(enum.Enum):
    """The role of the local daemon."""

    LEADER = enum.auto()
    FOLLOWER = enum.auto()


class View(NamedTuple):
    """What the local daemon knows. `leader` is the address of another member that leads, if it knows one."""

    role: Role
    leader: str = ""


class _Pod(NamedTuple):
    name: str
    address: str
    label: str


def database_view(database: Database) -> View:
    """Ask a database server for its role. Raises Busy if it is busy."""
    try:
        status = raft.status(database)
    except Busy:
        raise
    except Rejected:  # only a Raft member has this command
        return View(Role.LEADER)
    except ControlError:
        return View(Role.FOLLOWER)
    if status.member and status.role == "leader":
        return View(Role.LEADER)
    addresses = (raft.host(server.address) for server in status.servers if server.id == status.leader)
    return View(Role.FOLLOWER, next(addresses, ""))


def northd_view(control: Path) -> View:
    """Ask northd whether it holds the lock in SB. Raises Busy if it is busy."""
    try:
        status = call(control, "status", seconds=_REPLY_SECONDS)
    except Busy:
        raise
    except ControlError:
        return View(Role.FOLLOWER)
    return View(Role.LEADER if "active" in status else Role.FOLLOWER)


class LeaderLabel:
    """Maintains the label of one daemon, such as `nb`, `ic-sb` or `northd`."""

    def __init__(self, daemon: str, view: Callable[[], View]) -> None:
        self._label = f"ovn-{daemon}-leader"
        self._service = f"ovn-{daemon}"
        self._view = view
        self._own_name = os.environ.get("POD_NAME", "")
        self._namespace = os.environ.get("POD_NAMESPACE", "")
        self._pods_path = f"/api/v1/namespaces/{self._namespace}/pods"
        self._app = ""

    def start(self) -> None:
        """Start a thread that ends with the process. Outside a pod, do nothing."""
        if self._own_name and self._namespace and access.in_cluster_url():
            threading.Thread(target=self._run, name=self._label, daemon=True).start()

    def _run(self) -> None:
        """Publish the label at each change of role, and periodically in case another writer has changed it."""
        published: View | None = None
        due = -math.inf
        last_error = ""
        while True:
            has_led = published is not None and published.role is Role.LEADER
            time.sleep(_POLL_SECONDS * (_LEADER_POLLS if has_led else 1))
            try:
                view = self._view()
                if view != published or time.monotonic() >= due:
                    self.publish(view)
                    published = view
                    last_error = ""
                    leads = view.role is Role.LEADER
                    due = time.monotonic() + (_RESYNC_SECONDS if leads else _FOLLOWER_RESYNC_SECONDS)
            except Busy:  # a busy daemon keeps its role, and a successor would remove the label
                continue
            except blocking.RequestError as error:
                if str(error) != last_error:
                    last_error = str(error)
                    log_line(f"cannot maintain the label {self._label}, by which Services find the leader: {error}")
                time.sleep(_RETRY_SECONDS)

    def publish(self, view: View) -> None:
        """Make the pods' labels agree with the local daemon's view. Raises RequestError."""
        obj = blocking.request(f"{self._pods_path}/{self._own_name}")
        self._app = (obj["metadata"].get("labels") or {}).get("app", "")
        own_pod = self._pod(obj)
        if view.role is Role.LEADER:
            try:
                self._promote(own_pod, self._others())
            except blocking.RequestError:
                self._set(own_pod, "true")  # also without the permission to find or change the others
                raise
            return
        self._set(own_pod, "false")
        if not view.leader:
            return
        others = self._others()
        leaders = [pod for pod in others if pod.address == view.leader]
        if len(leaders) == 1 and leaders[0].label != "true":
            self._promote(leaders[0], others)

    def _promote(self, leader: _Pod, others: list[_Pod]) -> None:
        """Move the label. The former leader loses it first, because scripts expect a selector to match one pod."""
        for pod in others:
            if pod != leader and pod.label == "true":
                self._set(pod, "false")
        self._set(leader, "true")

    def _set(self, pod: _Pod, value: str) -> None:
        if pod.label == value:
            return
        try:
            label_patch = {"metadata": {"labels": {self._label: value}}}
            blocking.patch(f"{self._pods_path}/{pod.name}", label_patch)
        except blocking.RequestError as error:
            if error.status != 404:
                raise
        else:
            log_line(f"pod {pod.name} has the label {self._label}={value}")

    def _pod(self, obj: dict[str, Any]) -> _Pod:
        labels = obj["metadata"].get("labels") or {}
        pod_ip = obj.get("status", {}).get("podIP", "")
        return _Pod(obj["metadata"]["name"], pod_ip, labels.get(self._label, ""))

    def _others(self) -> list[_Pod]:
        """Return the other pods of this workload. Kube-OVN's RBAC allows only those that the Service selects."""
        try:
            pods = self._listed()
        except blocking.RequestError as error:
            if error.status != 403:
                raise
            pods = self._selected()
        return [pod for pod in pods if pod.name != self._own_name]

    def _listed(self) -> list[_Pod]:
        reply = blocking.request(f"{self._pods_path}?labelSelector=app%3D{self._app}")
        return [self._pod(obj) for obj in reply["items"]]

    def _selected(self) -> list[_Pod]:
        path = f"/apis/discovery.k8s.io/v1/namespaces/{self._namespace}/endpointslices"
        slices = blocking.request(f"{path}?labelSelector=kubernetes.io/service-name%3D{self._service}")["items"]
        endpoints = [endpoint for part in slices for endpoint in part.get("endpoints") or ()]
        names = {endpoint["targetRef"]["name"] for endpoint in endpoints if "targetRef" in endpoint}
        return [_Pod(name, "", "true") for name in sorted(names)]
