"""Supervises the ovs-vswitchd of the DaemonSet `ovs-ovn-dpdk`."""

from __future__ import annotations

import fcntl
import json
import math
import os
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from ovnbridge.ovn import local_ovs, node
from ovnbridge.ovn.control import kube_ovn_sockets, listens
from ovnbridge.ovn.dpdk import bridges, configuration, record, requirements
from ovnbridge.ovn.dpdk.record import Record
from ovnbridge.ovn.local_ovs import database_remote, vsctl
from ovnbridge.ovn.supervise import Supervisor, wait_for
from ovnbridge.ovn.tools import ToolError, log_line, run

PROGRAM: Final = Path("/usr/lib/openvswitch-switch-dpdk/ovs-vswitchd-dpdk")
_HANDOVER_SECONDS: Final = 60.0
_FIRST_START_SECONDS: Final = 180.0
"""The time for DPDK's first start, during which the node's pods have no network."""
_POLL_SECONDS: Final = 0.2


class DpdkSwitch(node.Switch):
    """Checks the node, takes over from the ordinary ovs-vswitchd, and hands the node back if the first start fails."""

    def __init__(self) -> None:
        """Read the node's configuration. Raises ToolError."""
        super().__init__()
        self._configuration = configuration.read()
        self._former = record.read()
        self._is_first_start = self._former is None or not self._former.has_worked
        self._works = False
        self._deadline = math.inf
        self._failure = ""
        self._failure_file = Path(tempfile.gettempdir(), "ovnbridge-dpdk-failure.json")
        """Stays as long as the pod. Each further attempt would interrupt the node's network again."""
        self._ready_file = Path(tempfile.gettempdir(), "ovnbridge-dpdk-ready")
        """For the readiness probe, because the ordinary ovs-vswitchd answers on the same control socket."""

    def run(self) -> int:
        """Run ovs-vswitchd and return its exit status. Raises ToolError with the remedy."""
        self._ready_file.unlink(missing_ok=True)
        self._check_node()
        self._record()
        supervisor = Supervisor(
            self.command, self._check_devices, interval=_POLL_SECONDS, started=self.started, stopping=self.stopping
        )
        try:
            wait_for("the ordinary ovs-vswitchd to stop", self._take_over, seconds=_HANDOVER_SECONDS)
            status = supervisor.run()
            if status and not self._works:
                raise ToolError(f"ovs-vswitchd ended with status {status} at its start. Its log names the cause")
        except ToolError as error:
            if self._is_first_start and not self._works:
                self._record(abandoned=True)
                self._failure_file.write_text(json.dumps([repr(self._configuration), str(error)]))
                log_line("the node returns to the ordinary ovs-vswitchd")
            raise
        return status

    def _check_node(self) -> None:
        """Raise ToolError unless the node has what DPDK needs."""
        if not PROGRAM.exists():
            raise ToolError(
                "this image has no DPDK. Set ovnbridge.dpdk.image to the result of `make image VARIANT=dpdk`"
            )
        wanted = self._configuration
        if self._failure_file.exists():
            tried, failure = json.loads(self._failure_file.read_text())
            if tried == repr(wanted):
                raise ToolError(f"{failure}. To try again, change the configuration or delete this pod")
        problems = [*requirements.hugepage_problems(wanted.settings), *requirements.address_problems(wanted)]
        problems += requirements.tun_problems()
        problems += self._decisive([requirements.device_problem(device) for device in wanted.devices])
        if self._is_first_start:
            for name in wait_for("Open vSwitch's database", bridges.kernel_bridges):
                problems.append(
                    f"the bridge {name} uses the kernel datapath. Exclude the node from its ProviderNetwork"
                )
        if problems:
            raise ToolError(f"DPDK cannot start, and the node is unchanged: {'; '.join(problems)}")

    def _decisive(self, problem_by_device: Sequence[str | None]) -> list[str]:
        """Return the problems that prevent a start. A bond that has worked before needs only one of its devices."""
        problems = [problem for problem in problem_by_device if problem]
        if self._is_first_start or len(problems) == len(problem_by_device):
            return problems
        for problem in problems:
            log_line(f"the bond lacks a device: {problem}")
        return []

    def _record(self, *, abandoned: bool = False) -> None:
        wanted = self._configuration
        has_worked = self._works or not self._is_first_start
        # Until ovs-vswitchd works, the database may still have the former settings.
        former_keys = self._former.settings if self._former and not self._works else []
        keys = sorted({*wanted.settings, *former_keys})
        record.write(Record(wanted.bridge, wanted.address, keys, has_worked, abandoned))

    def _take_over(self) -> None:
        """Take the switch's lock. Raises ToolError while another ovs-vswitchd runs."""
        self._take_lock(fcntl.LOCK_EX | fcntl.LOCK_NB)
        directory = local_ovs.run_directory()
        if listens(directory / "ovs-vswitchd.ctl") or kube_ovn_sockets("ovs-vswitchd", directory):
            raise ToolError("an older pod of ovs-ovn still runs ovs-vswitchd. Delete that pod")
        self._record()  # the ordinary supervisor may have removed the record of an abandoned start meanwhile

    def _prepare(self) -> Sequence[str]:
        if self._failure:
            raise ToolError(self._failure)
        node.write_identity(userspace=True)
        bridges.configure(self._configuration, self._former)
        if self._is_first_start:
            self._deadline = time.monotonic() + _FIRST_START_SECONDS
        _, *arguments = node.daemon_command("ovs-vswitchd")
        return [os.fspath(PROGRAM), *arguments, "--disable-system", database_remote()]

    def _restore_address(self) -> None:
        """Do nothing: `_check_devices` sets the address when the bridge exists."""

    def _check_devices(self) -> bool:
        """Finish the start when ovs-vswitchd has tried all devices. Return True to stop it. Raises ToolError."""
        if self._works:
            return False
        if time.monotonic() > self._deadline:
            self._failure = f"ovs-vswitchd has opened no device in {_FIRST_START_SECONDS:g} s. Its log names the cause"
            return True
        wanted = self._configuration
        problems: list[str | None] = []
        for name, device in zip(bridges.interface_names(wanted), wanted.devices, strict=True):
            number, error = vsctl("get", "Interface", name, "ofport", "error").splitlines()
            if number == "[]":
                return False
            problem = f"DPDK cannot open {device}: {error}. Correct DPDK_DEV"
            problems.append(problem if number == "-1" else None)
        self._failure = "; ".join(self._decisive(problems))
        if self._failure:
            return True
        run("ip", "link", "set", "dev", wanted.bridge, "up")
        run("ip", "address", "replace", wanted.address, "dev", wanted.bridge)
        self._works = True
        self._record()
        self._ready_file.touch()
        log_line(f"DPDK runs with {', '.join(wanted.devices)}, and tunnels end at {wanted.address}")
        return False
