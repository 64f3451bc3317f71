"""BGP in a lab (`lab up --bgp`): FRR on the nodes' router, and a speaker on each node."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from ovnbridge.bgp.frr import PROGRAMS
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.machine import Holder
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.paths import LabPaths
from ovnbridge_lab.processes import Component

CLUSTER_AS: Final = 65000
ROUTER_AS: Final = 65001
_GATEWAY_AS: Final = 65002
"""The AS of NAT and egress gateways, whose pods connect from the external network."""


def router(options: LabOptions, paths: LabPaths, holder: Holder) -> Iterator[Component]:
    """Yield zebra and bgpd, which put the IPv4 routes of the speakers into the router's kernel."""
    if not Path(PROGRAMS, "bgpd").exists():
        raise LabError("--bgp needs FRR: install the package frr")
    directory = paths.node("fabric") / "frr"
    directory.mkdir(parents=True)
    shutil.chown(directory, "frr")
    nodes = (options.node_addresses(number)[0] for number in range(1, options.nodes + 1))
    lines = [f"router bgp {ROUTER_AS}", " no bgp ebgp-requires-policy"]
    lines += [f" neighbor {address} remote-as {CLUSTER_AS}" for address in nodes]
    lines += [
        " neighbor gateways peer-group",
        f" neighbor gateways remote-as {_GATEWAY_AS}",
        f" bgp listen range {options.network.external} peer-group gateways",
    ]
    (directory / "bgpd.conf").write_text("\n".join(lines) + "\n")
    (directory / "zebra.conf").touch()
    for daemon in ("zebra", "bgpd"):
        files = ("-f", f"{directory}/{daemon}.conf", "-i", f"{directory}/{daemon}.pid", "--log", "stdout")
        sockets = ("-P", "0", "--vty_socket", str(directory), "-z", f"{directory}/zserv.api")
        command = holder.enter(f"{PROGRAMS}/{daemon}", *files, *sockets)
        yield Component(f"router-{daemon}", command, log=paths.log(f"router-{daemon}"))
