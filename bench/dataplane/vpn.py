"""`python -m bench vpn`: a TCP stream through a TenantVPN against one through a bare WireGuard link."""

from __future__ import annotations

import contextlib
import os
import sys
from pathlib import Path as File
from typing import Final

from ovnbridge_lab import Lab
from ovnbridge_lab.dataplane.paths import Path
from ovnbridge_lab.dataplane.places import BareLink, bare_geneve
from ovnbridge_lab.dataplane.ring import Ring
from ovnbridge_lab.dataplane.site import CLASS, Site
from ovnbridge_lab.processes import run as command

from bench.dataplane import costs
from bench.processes import BenchError
from bench.report import Measurement
from bench.settings import Settings
from ovnbridge import wireguard

_VPN: Final = {
    "apiVersion": "ovnbridge.io/v1alpha1",
    "kind": "TenantVPN",
    "metadata": {"name": "office", "namespace": "blue"},
    "spec": {},
}
_PODS: Final = {"pod_on_node1": "blue/client", "pod_on_node2": "blue/far"}
_BARE: Final = "bare"
_BARE_SERVER: Final = "198.18.0.2"
_MTU: Final = 1320
"""That of the VPN in a lab."""


async def run(settings: Settings, directory: File) -> list[Measurement]:
    """Measure from the outside host to a pod on each node. node2 has the public address."""
    if os.environ.get("OVNBRIDGE_LAB_DATAPATH") != "kernel":
        raise BenchError("this scenario needs the kernel datapath: run `make bench-dataplane`")
    with contextlib.closing(Ring()) as ring, bare_geneve() as bare:
        async with Lab(nodes=2, chart_defaults=True) as lab:
            site = Site(lab)
            await site.fill()
            await _connect_laptop(site, lab.directory / "wg0.conf")
            _connect_hosts(bare, directory)
            paths = [Path(name, site["outside"], site[pod], site.address(pod), 7100) for name, pod in _PODS.items()]
            with costs.operations([Path(_BARE, bare.first, bare.second, _BARE_SERVER, 7100), *paths]) as opened:
                references = dict.fromkeys(_PODS, _BARE)
                rounds = [costs.one_round(ring, opened, references) for _ in range(3 if settings.small else 7)]
    return [
        Measurement(
            name=f"vpn_{name}_{kind}", value=round(value, 2), unit="ratio", most=1.5 if kind == "stream" else None
        )
        for (name, kind), value in costs.medians(rounds).items()
    ]


async def _connect_laptop(site: Site, file: File) -> None:
    lab = site.lab
    await lab.kubectl("patch", "networkclass", CLASS, "--type=merge", "-p", '{"spec": {"vpn": true}}')
    await lab.settle()
    await site.apply(_VPN)
    await lab.kubectl("wait", "--for=condition=Ready", "--timeout=300s", "-n", "blue", "tenantvpn/office", timeout=310)
    client = ("vpn", "client", "blue/office", "laptop", "--no-dns")
    file.write_text(
        await command(sys.executable, "-m", "ovnbridge", f"--kubeconfig={lab.kubeconfig}", *client, timeout=120)
    )
    await lab.outside_exec("wg-quick", "up", str(file))
    await lab.outside_exec("ping", "-c1", "-w120", site.address("blue/far"), timeout=130)


def _connect_hosts(bare: BareLink, directory: File) -> None:
    """Give the two hosts a WireGuard link beside their Geneve link."""
    directory.mkdir(parents=True, exist_ok=True)
    keys = {number: wireguard.new_private_key() for number in (1, 2)}
    for own, host in enumerate((bare.first, bare.second), 1):
        other = 3 - own
        (directory / "key").write_text(keys[own])
        peer = (
            f"peer {wireguard.public_key_of(keys[other])} endpoint 192.0.2.{other}:51820 allowed-ips 198.18.0.{other}"
        )
        host.shell(f"""
            ip link add wg0 mtu {_MTU} type wireguard
            wg set wg0 listen-port 51820 private-key {directory / "key"} {peer}
            ip address add 198.18.0.{own}/24 dev wg0
            ip link set wg0 up""")
