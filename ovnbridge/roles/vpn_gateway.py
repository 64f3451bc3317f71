"""The vpn-gateway role: the program in the pods that the controller creates for a TenantVPN."""

from __future__ import annotations

import argparse
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from ovnbridge.gateway.vpn import pod
from ovnbridge.model.vpn_plan import DIRECTORY, FILE, KEY_VARIABLE
from ovnbridge.roles.shared import Shared
from ovnbridge.settings import Flag, boolean

FLAGS: Final = (
    Flag("vpn-plan-file", f"{DIRECTORY}/{FILE}", "file with the pod's configuration, which the controller writes"),
    Flag("vpn-prepare", False, "turn on forwarding in the pod's network namespace, and exit", boolean),
)


class _Role:
    name = "vpn-gateway"
    flags = FLAGS

    def problems(self, settings: argparse.Namespace) -> Iterable[str]:
        """Refuse to run outside a gateway pod, where the directory of the plan is missing."""
        if not Path(settings.vpn_plan_file).parent.is_dir():
            where = f"--vpn-plan-file {settings.vpn_plan_file}"
            yield f"the directory of {where} does not exist: only a gateway pod runs this role"

    async def run(self, settings: argparse.Namespace, shared: Shared) -> None:
        """Prepare the pod, or else serve until cancelled."""
        if settings.vpn_prepare:
            pod.prepare()
        else:
            await pod.serve(Path(settings.vpn_plan_file), os.environ.pop(KEY_VARIABLE, ""))


role = _Role()
