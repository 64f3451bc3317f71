"""Saves the OpenFlow state of the integration bridge, and restores it in the next ovs-vswitchd.

ovs-vswitchd keeps its flows only in memory. Without them it drops all pod traffic until ovn-controller has recomputed
them, which needs the southbound database and a northd of the same version.
"""

from __future__ import annotations

import re
import shutil
import tempfile
import time
from pathlib import Path
from typing import Final

from ovnbridge.ovn.tools import run

BRIDGE: Final = "br-int"
MAXIMUM_AGE: Final = 900.0
"""The age in seconds after which saved flows are ignored, because their port numbers may have been reused."""
_TIMEOUT: Final = 120.0
_TLV: Final = re.compile(r"^\s*(0x[0-9a-f]+)\s+(0x[0-9a-f]+|0)\s+(\d+)\s+(tun_metadata\d+)\s*$", re.MULTILINE)
_REPLY: Final = re.compile(r"^(?:OFPST|NXST)_.*\n?", re.MULTILINE)
"""Matches the header of a reply message. A long dump has many."""


class SavedFlows:
    """The saved state, in a subdirectory of the OVS run directory so that a reboot removes it."""

    def __init__(self, run_directory: Path) -> None:
        self._directory = run_directory / "saved-flows"
        self._bridge = f"unix:{run_directory / BRIDGE}.mgmt"

    def save(self) -> int:
        """Save the bridge's state and return the number of flows. Raises ToolError."""
        flows = _REPLY.sub("", self._ofctl("dump-flows", self._bridge, "--no-stats"))
        if not flows:
            return 0
        mappings = _TLV.findall(self._ofctl("dump-tlv-map", self._bridge))
        meters = re.split(r"(?=\bmeter=)", _REPLY.sub("", self._ofctl("dump-meters", self._bridge)))
        files = {
            "tlv": ",".join(f"{{class={c},type={kind},len={size}}}->{field}" for c, kind, size, field in mappings),
            "meters": "\n".join(" ".join(meter.split()) for meter in meters if meter.strip()),
            "groups": _REPLY.sub("", self._ofctl("dump-groups", self._bridge)),
            "flows": flows,
        }
        # The containers of ovs-vswitchd and ovn-controller may save at the same time.
        new = Path(tempfile.mkdtemp(prefix="saving-flows.", dir=self._directory.parent))
        try:
            for name, text in files.items():
                (new / name).write_text(text)
            self.discard()
            new.rename(self._directory)
        except OSError:
            if not self._directory.exists():
                raise
        finally:
            shutil.rmtree(new, ignore_errors=True)
        return flows.count("\n") + 1

    def usable(self) -> bool:
        """Return whether there is a recent state to restore."""
        try:
            return time.time() - (self._directory / "flows").stat().st_mtime < MAXIMUM_AGE
        except FileNotFoundError:
            return False

    def wait_for_bridge(self) -> None:
        """Raise ToolError unless ovs-vswitchd serves the bridge."""
        self._ofctl("dump-aggregate", self._bridge)

    def bridge_is_empty(self) -> bool:
        """Return whether the bridge is missing, or has at most the flow that drops everything. Raises ToolError."""
        if not Path(self._bridge.removeprefix("unix:")).exists():
            return True
        return bool(re.search(r"flow_count=[01]\b", self._ofctl("dump-aggregate", self._bridge)))

    def restore(self) -> None:
        """Install the saved state. Flows refer to the other parts, so they come last. Raises ToolError."""
        if tlv := (self._directory / "tlv").read_text():
            self._ofctl("add-tlv-map", self._bridge, tlv)
        for meter in (self._directory / "meters").read_text().splitlines():
            self._ofctl("add-meter", self._bridge, meter)
        self._ofctl("--bundle", "add-groups", self._bridge, self._directory / "groups")
        self._ofctl("--bundle", "add-flows", self._bridge, self._directory / "flows")

    def discard(self) -> None:
        """Remove the saved state."""
        shutil.rmtree(self._directory, ignore_errors=True)

    @staticmethod
    def _ofctl(*words: str | Path) -> str:
        return run("ovs-ofctl", "-O", "OpenFlow15", "--no-names", *words, timeout=_TIMEOUT)
