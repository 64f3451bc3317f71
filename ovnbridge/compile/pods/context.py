"""The values that a pod's unit computes once, and uses for each of the pod's networks."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from ovnbridge.compile.options import Options
from ovnbridge.engine.items import Event, Fault, warning
from ovnbridge.model.kube import Pod


class PodContext(msgspec.Struct, frozen=True):
    """The values that all networks of a pod share.

    `holder_name` is the name under which the pod holds its addresses. `machine` is the key of the virtual machine that
    owns the ports, or "". `primary_requested` are the user's annotations for the primary network.
    """

    key: str
    pod: Pod
    holder_name: str
    pod_type: str
    opts: Options
    machine: str
    primary_requested: Mapping[str, str]
    has_several_networks: bool = False

    def warning(self, reason: str, message: str) -> Event:
        """Return a Warning event for the pod."""
        return Event("Pod", self.key, "Warning", reason, message)

    def invalid(self, *faults: Fault) -> Event:
        """Return the Warning event for validation errors of the pod."""
        return warning("Pod", self.key, "ValidatePodNetworkFailed", *faults)
