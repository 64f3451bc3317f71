"""Runs the container of `ovn-controller`, and keeps it connected to the members of SB."""

from __future__ import annotations

import math
import os
import time
import urllib.parse
from collections.abc import Iterable, Sequence
from typing import Any, Final

from ovnbridge.kube import blocking
from ovnbridge.ovn import versions
from ovnbridge.ovn.certificate import NodeCertificate
from ovnbridge.ovn.control import call, kube_ovn_sockets, listens
from ovnbridge.ovn.databases import NODES_PORT, SOUTHBOUND
from ovnbridge.ovn.flows import SavedFlows
from ovnbridge.ovn.inactivity import ProbeInterval
from ovnbridge.ovn.local_ovs import (
    database_remote,
    run_directory,
    vsctl,
)
from ovnbridge.ovn.members import member_addresses
from ovnbridge.ovn.node import (
    PROBE_KEY,
    RESTORING_KEY,
    configured_probe,
    daemon_command,
    external_ids,
    set_or_remove,
    system_id,
)
from ovnbridge.ovn.supervise import Supervisor, wait_for
from ovnbridge.ovn.tools import ToolError, log_line, reconnect, run
from ovnbridge.pki import tls

_CHECK_SECONDS: Final = 10.0
"""The seconds between checks of the database members."""
_COMPARE_SECONDS: Final = 60.0
"""The seconds between version comparisons while the versions match. Each opens a connection to SB."""


def _controller_settings() -> dict[str, str]:
    """Return the settings that only ovn-controller reads. A change of them does not restart ovs-vswitchd."""
    return {
        "ovn-enable-lflow-cache": os.environ.get("OVN_ENABLE_LFLOW_CACHE", "false"),
        "ovn-monitor-all": os.environ.get("OVN_MONITOR_ALL", "true"),
        "ovn-trim-timeout-ms": os.environ.get("OVN_TRIM_TIMEOUT_MS", "30000"),
    }


class OvnController:
    """Supervises ovn-controller and updates its SB remotes when the members change."""

    def __init__(self) -> None:
        self._members: frozenset[str] = frozenset()
        self._certificate: NodeCertificate | None = None
        self._release = ""
        self._mismatch: str | None = None
        self._ahead = False
        """Whether ovn-controller is allowed to run although northd is older."""
        self._compared = -math.inf
        self._saved = -math.inf
        self._probe = ProbeInterval(configured_probe(), run_directory() / "ovn-controller-log.sock")
        self._written_probe = self._probe.milliseconds

    def run(self) -> int:
        """Run ovn-controller and return its exit status."""
        return Supervisor(self.command, self.look_after, interval=_CHECK_SECONDS).run()

    def command(self) -> Sequence[str]:
        """Wait for ovs-vswitchd, the certificate and the SB address, and return ovn-controller's command line."""
        self._release = versions.release(run("ovn-controller", "--version"))
        wait_for("ovs-vswitchd", self._have_switch, 0.5)
        vsctl("--no-wait", "set", "Open_vSwitch", ".", *external_ids(_controller_settings()))
        self._write_probe()  # an earlier supervisor may have left a longer one
        if tls.of_node():
            self._certificate = NodeCertificate(system_id())
            wait_for("this node's certificate, which ovnbridge's controller signs", self._certificate.have, 1.0)
        wait_for("an address of the southbound database", self._update_remotes, 1.0)
        try:
            self._compare_versions()
        except ToolError:  # start anyway, but delay the rollout
            self._publish("ovn-controller has not reached the southbound database to compare its version")
        pid_file = os.environ.get("OVN_CONTROLLER_PIDFILE", "")
        return [*daemon_command("ovn-controller", pid_file), *self._probe.listen(), *tls.options(), database_remote()]

    def look_after(self) -> bool:
        """Update the probe, the remotes, the certificate and the version check. It never restarts. Raises ToolError."""
        self._probe.update()
        if self._probe.milliseconds != self._written_probe:
            self._write_probe()
        self._update_remotes()
        connected = reconnect(run_directory() / "ovn-controller.ctl", "connection-status", "sb")
        if self._certificate is not None:
            if not connected:
                port = _southbound_port()
                self._certificate.check((address, port) for address in sorted(self._members))
            self._certificate.renew()
        if not connected:
            self._compared = -math.inf  # an upgrade of northd restarts the database too
        elif self._mismatch != "" or time.monotonic() - self._compared > _COMPARE_SECONDS:
            self._compare_versions()
        return False

    def _write_probe(self) -> None:
        set_or_remove("external_ids", PROBE_KEY, str(self._probe.milliseconds))
        self._written_probe = self._probe.milliseconds

    def _have_switch(self) -> None:
        """Raise ToolError unless ovs-vswitchd runs, in a pod without its own ovn-controller.

        The ovs-ovn pods of Kube-OVN and of ovnbridge 0.1.0 include one. They do not save their flows on exit, so this
        saves them.
        """
        directory = run_directory()
        if not (listens(directory / "ovn-controller.ctl") or kube_ovn_sockets("ovs-vswitchd", directory)):
            call(directory / "ovs-vswitchd.ctl", "version")
            # The setting alone says nothing: on a gateway node, ovn-controller 26.03 keeps it for the next boot.
            waits = vsctl("--if-exists", "get", "Open_vSwitch", ".", f"other_config:{RESTORING_KEY}")
            if waits and SavedFlows(directory).usable():
                raise ToolError("it is restoring its flows")
            return
        problem = "an older ovs-ovn pod still runs its own ovn-controller"
        self._publish(problem)
        if time.monotonic() - self._saved > _CHECK_SECONDS:
            self._saved = time.monotonic()
            SavedFlows(directory).save()
        raise ToolError(problem)

    def _compare_versions(self) -> None:
        northd = versions.northd_version(_southbound_remotes(self._members))
        mismatch = versions.mismatch(self._release, northd)
        # The version check protects installed flows. An empty bridge, as after a reboot, would forward nothing until
        # northd is upgraded. In that case a newer ovn-controller runs first, as in OVN's rolling upgrade.
        ahead = bool(mismatch) and versions.newer(self._release, northd)
        ahead = ahead and (self._ahead or SavedFlows(run_directory()).bridge_is_empty())
        self._ahead = ahead
        # Always write this, because each start of ovs-vswitchd enables the check. Writing an equal value has no effect.
        set_or_remove("external_ids", "ovn-match-northd-version", str(not ahead).lower())
        self._publish(mismatch)
        self._compared = time.monotonic()

    def _publish(self, mismatch: str) -> None:
        if mismatch != self._mismatch:
            set_or_remove("external_ids", versions.MISMATCH, mismatch)
            self._mismatch = mismatch
            log_line(mismatch or f"ovn-controller {self._release} matches ovn-northd")

    def _update_remotes(self) -> None:
        """Write `ovn-remote` when a member is added.

        ovn-controller reconnects whenever the list changes, so a removed member stays listed until then.
        """
        addresses = southbound_addresses()
        if not self._members.issuperset(addresses):
            remotes = ",".join(_southbound_remotes(addresses))
            vsctl("--no-wait", "set", "Open_vSwitch", ".", *external_ids({"ovn-remote": remotes}))
            log_line(f"the southbound database is at {remotes}")
            self._members = frozenset(addresses)


def _southbound_remotes(addresses: Iterable[str]) -> list[str]:
    return [tls.remote(address, _southbound_port()) for address in addresses]


def _southbound_port() -> int:
    """Return the port for nodes. Databases in another cluster may be behind a Service with other ports."""
    usual = NODES_PORT if tls.of_node() else SOUTHBOUND.port
    return int(os.environ.get("OVN_DB_PORT") or usual)


def southbound_addresses() -> tuple[str, ...]:
    """Return the SB addresses: a fixed list, else the Services' endpoints, else ovn-sb's IP. DNS may not work."""
    if fixed := os.environ.get("OVN_DB_IPS"):
        return tuple(part.strip(" []") for part in fixed.split(","))
    service = os.environ.get("OVN_SB_SERVICE_HOST", "")
    namespace = os.environ.get("POD_NAMESPACE", "")
    if namespace:
        # ovn-sb selects only the leader. The headless Service ovn-central has all members, if it exists.
        selector = "kubernetes.io/service-name in (ovn-central,ovn-sb)"
        query = urllib.parse.urlencode({"labelSelector": selector, "resourceVersion": "0"})
        path = f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices?{query}"
        try:
            slices = blocking.request(path)["items"]
        except ToolError as error:
            log_line(f"endpoints of ovn-central: {error}")
        else:
            if addresses := _endpoint_addresses(slices):
                return addresses
    return (service,) if service else member_addresses()


def _endpoint_addresses(slices: Iterable[dict[str, Any]]) -> tuple[str, ...]:
    addresses: set[str] = set()
    for endpoint_slice in slices:
        for endpoint in endpoint_slice.get("endpoints") or ():
            addresses.update(endpoint["addresses"])
    return tuple(sorted(addresses))
