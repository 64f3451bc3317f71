"""Two whole Debian machines that have joined a cluster without a pod network, and their administrator's commands."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import tempfile
from contextlib import asynccontextmanager
from pathlib import Path

from ovnbridge_lab.errors import LabError
from ovnbridge_lab.guests import disk
from ovnbridge_lab.guests.site import GATEWAY, OUTSIDE, WEB_PORT, site
from ovnbridge_lab.processes import SLOWDOWN

from tests.install.install_harness import ROOT
from tests.support.chart import HELM
from tests.support.waiting import until

EMULATED = os.environ.get("GUESTS") == "qemu"
PATIENCE = 1800 if EMULATED else 300
WAIT_SECONDS = round(PATIENCE * SLOWDOWN)
"""The limit for a command that waits. `until` and `run` take PATIENCE, because they apply the slowdown themselves."""
_COMMAND_SECONDS = PATIENCE + 600
"""So a command that waits ends by itself, and says what it has waited for."""
WORKLOADS = Path(__file__).with_name("workloads.yaml")
KO = ROOT / "kubectl-ko" / "kubectl-ko"
PORTS = "6081/udp 10250/tcp 10665/tcp 30080/tcp"
"""Those of the requirements, the kubelet's, the agent's for `status`, and a node port."""


class Machines:
    def __init__(self, running):
        self.site = running
        self.node1, self.node2 = self.guests = running.guests
        self.state_before = {}

    async def kubectl(self, words):
        return await self.site.run(f"kubectl {words}", timeout=_COMMAND_SECONDS)

    async def get(self, words):
        return json.loads(await self.kubectl(f"get {words} -o json"))

    async def ko(self, words):
        return await self.site.run(f"'{KO}' {words}", timeout=_COMMAND_SECONDS)

    async def apply(self, kind, name, **spec):
        manifest = {"apiVersion": "kubeovn.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
        await self.site.run(f"echo '{json.dumps(manifest)}' | kubectl apply -f -")

    async def address(self, pod):
        return (await self.get(f"pod {pod}"))["status"]["podIP"]

    async def fetched(self, pod, target):
        """Return the page that a pod gets, or ""."""
        try:
            return (await self.kubectl(f"exec {pod} -- timeout 5 wget -qO- http://{target}/")).strip()
        except LabError as error:
            print(f"{pod} -> {target}: {error}")  # pytest shows it with a failure
            return ""

    async def expect(self, pod, target, page):
        async def is_served():
            return await self.fetched(pod, target) == page

        await until(is_served, f"{page} from {target} in {pod}", PATIENCE)

    async def answers(self, guest, script="true"):
        await until(lambda: guest.succeeds(script), f"{script} on {guest.name}", PATIENCE)

    async def has_provider_network(self, name):
        is_ready = "jsonpath={.status.ready}=true"
        await self.kubectl(f"wait --for={is_ready} provider-network/{name} --timeout={WAIT_SECONDS}s")

    async def start_workloads(self):
        await self.kubectl(f"apply -f '{WORKLOADS}'")
        await self.kubectl(f"wait --for=condition=Ready pod -A -l test=machines --timeout={WAIT_SECONDS}s")

    async def traffic_flows(self):
        await self.expect("a", "10.96.0.80", "b")
        await self.expect("b", f"{await self.address('a')}:8080", "a")
        for pod, guest in (("a", self.node1), ("-n store t", self.node2)):
            await self.expect(pod, f"{OUTSIDE}:{WEB_PORT}", guest.address)

    async def host_state(self, guest):
        lookups = "; ".join(f"ip route get {host} | head -n 1" for host in (GATEWAY, OUTSIDE, "172.31.0.7"))
        links = "ls /sys/class/net; ip -4 -o address | awk '{print $2, $4}'; ip rule"
        files = "find /etc/cni /opt/cni /usr/lib/cni /etc/origin -type f 2> /dev/null || true"
        return await guest.run(f"{links}; {lookups}; nft list ruleset | grep -i ovn || true; {files}")


@asynccontextmanager
async def booted():
    directory = Path(tempfile.mkdtemp(prefix="ovnbridge-machines.", dir="/var/tmp"))
    (directory / "bin").mkdir()
    (directory / "bin" / "helm").write_text(f"#!/bin/sh\nexec '{HELM}' \"$@\"\n")
    (directory / "bin" / "helm").chmod(0o755)
    try:
        async with site(directory, emulated=EMULATED) as running:
            yield await prepared(Machines(running))
    finally:
        logs = ROOT / "build" / "machines"
        logs.mkdir(exist_ok=True)
        for log in directory.glob("*.log"):
            shutil.copy(log, logs)
        shutil.rmtree(directory)


async def prepared(machines):
    """Do what kubeadm and an administrator do before the README begins."""

    async def prepare(guest):
        await machines.answers(guest, "ctr version")
        pause = "$(containerd config dump | sed -n 's/.*sandbox_image = .\\(.*\\)./\\1/p')"
        await guest.run(f"ctr -n k8s.io images import {disk.SMALL_IMAGES}")
        await guest.run(f"ctr -n k8s.io images tag $(ctr -n k8s.io images ls -q | grep /pause:) {pause}")
        await machines.kubectl(f"wait --for=create node/{guest.name} --timeout={WAIT_SECONDS}s")
        machines.state_before[guest.name] = await machines.host_state(guest)

    await asyncio.gather(*map(prepare, machines.guests))
    ports = " ".join(f"--add-port={port}" for port in PORTS.split())
    await machines.node2.run(f"firewall-cmd --permanent {ports}; firewall-cmd --reload")
    await machines.kubectl("label node node1 node-role.kubernetes.io/control-plane=")
    dns = ROOT / "lab" / "ovnbridge_lab" / "nodes" / "dns.yaml"
    await machines.site.run(f"sed s/DNS_ADDRESS/{disk.DNS_ADDRESS}/ '{dns}' | kubectl apply -f -")
    return machines
