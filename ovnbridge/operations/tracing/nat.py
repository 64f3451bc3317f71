"""Recognises the steps of NAT in OVN in the output of `ovn-trace`."""

from __future__ import annotations

import re
from typing import Final

from ovnbridge.operations.paths.nat import Translations
from ovnbridge.operations.paths.path import Flow
from ovnbridge.operations.paths.topology import Topology
from ovnbridge.operations.tracing.ovn_trace import Step

_SOURCE: Final = re.compile(r"ct_snat\w*\(([^),]+)|ip[46]\.src ?= ?([^;]+);")
_DESTINATION: Final = re.compile(r"ct_dnat\w*\([^)]|ip[46]\.dst ?= ?|ct_lb\w*\(backends=([^;)]+)")


class Nat(Translations):
    """The NAT rows and the OvnDnatRules' load balancers that exist in NB."""

    def __init__(self, topology: Topology) -> None:
        replica = topology.state.replica
        balancers = {name: replica.find("Load_Balancer", name) for name in replica.keys("Load_Balancer")}
        columns = {name: row.columns for name, row in balancers.items() if row is not None}
        super().__init__(topology, replica.keys("NAT"), columns)

    def apply(self, datapath: str, step: Step, flow: Flow) -> tuple[Flow, str]:
        """Return the packet after a step, and a description if the step translates it."""
        if step.stage == "lr_out_snat":
            if snat := _SOURCE.search(step.actions):
                new_source = (snat[1] or snat[2]).strip()
                return self._translate_source(datapath, flow, lambda external: external == new_source)
        elif step.stage in ("lr_in_dnat", "ls_in_lb"):
            dnat = _DESTINATION.search(step.actions)
            if dnat:
                vpc = datapath if step.stage == "lr_in_dnat" else self._topology.vpc(datapath)
                return self.translate_destination(vpc, flow, dnat[1] or "")
        return flow, ""
