"""The egress-gateway role: the program in the pods that the controller creates for a VpcEgressGateway."""

from __future__ import annotations

import argparse
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from ovnbridge.gateway.egress import pod
from ovnbridge.gateway.observer import observer
from ovnbridge.model.egress_plan import DIRECTORY, FILE
from ovnbridge.roles.shared import Shared
from ovnbridge.settings import Flag, boolean

FLAGS: Final = (
    Flag("plan-file", f"{DIRECTORY}/{FILE}", "file with the pod's configuration, which the controller writes"),
    Flag("prepare", False, "configure the pod's network namespace, turn on forwarding, and exit", boolean),
    Flag("observe", False, "serve the pod's metrics and write its flow log, in place of forwarding", boolean),
)


class _Role:
    name = "egress-gateway"
    flags = FLAGS

    def problems(self, settings: argparse.Namespace) -> Iterable[str]:
        """Refuse to run outside a gateway pod, where the directory of the plan is missing."""
        if not Path(settings.plan_file).parent.is_dir():
            yield f"the directory of --plan-file {settings.plan_file} does not exist: only a gateway pod runs this role"

    async def run(self, settings: argparse.Namespace, shared: Shared) -> None:
        """Prepare the pod, or else serve or observe it until cancelled."""
        file = pod.PlanFile(Path(settings.plan_file))
        if settings.prepare:
            await pod.prepare(file)
        elif getattr(settings, "observe", False):
            await observer.serve(file)
        else:
            await pod.serve(file)


role = _Role()
