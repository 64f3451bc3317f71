"""Two real nodes with the image, the chart, kube-proxy and Multus, wired as the manual's examples expect."""

from __future__ import annotations

import json
import shlex
from contextlib import asynccontextmanager

from install_harness import IMAGE, ROOT, helm, rolled_out, webhook_is_called
from multus import install_plugin

from tests.support.labs import chart_lab
from tests.support.manual_pages import VARIABLE_PARTS
from tests.support.manual_shell import FUNCTIONS, Shell
from tests.support.waiting import until

# The examples give eth1 to provider networks, so the tunnels of the userspace datapath get a third interface.
_WIRING = """
set -e
ip link add tunnels type bridge
ip link set tunnels up
for number in 1 2; do
    ip link add t-node$number type veth peer name eth2 netns node$number
    ip link set t-node$number master tunnels up
    ip -n node$number address add 172.29.0.10$number/24 dev eth2
    ip -n node$number link set eth2 up
    ip -n node$number -4 address flush dev eth1
done
"""
_KUBECTL = """
unset -f kubectl
export KUBECONFIG={kubeconfig} PATH={root}/kubectl-ko:$PATH
"""
_VARIABLE_PARTS = VARIABLE_PARTS | {
    # CoreDNS and the pingers also have addresses.
    r"\d+ of \d+ have their network": "ALL have their network",
    r"ovn-default: \d+ used, [\d,]+": "ovn-default: SOME used, OTHERS",
    # The server in a container does not know its namespace.
    r"^(stock|portal) (store|partner) ": r"\1 ",
}


class InstalledCluster:
    def __init__(self, lab):
        self.lab = lab
        functions = FUNCTIONS + _KUBECTL.format(kubeconfig=lab.kubeconfig, root=shlex.quote(str(ROOT)))
        self.shell = Shell(lab.name, ROOT, functions, _VARIABLE_PARTS)
        self._values = None

    async def configure(self, values):
        """Install or upgrade the release, unless it has these values. The others are the chart's defaults."""
        if values == self._values:
            return
        self._values = None
        settings = [f"--set-json={key}={json.dumps(value)}" for key, value in values.items()]
        if self.lab.options.datapath == "userspace":
            settings.insert(0, "--set=ovnbridge.tunnelInterface=eth2")
        await helm(self.lab, "upgrade", "kubeadm", "--install", *settings)
        await rolled_out(self.lab)
        await webhook_is_called(self.lab)
        self._values = values

    async def output(self, command):
        status, output = await self.shell.run(command)
        assert status == 0, f"{command}\n{output}"
        return output

    async def answer(self, command):
        """Repeat a command until it succeeds and prints something."""

        async def succeeds():
            status, output = await self.shell.run(command)
            return status == 0 and output

        return await until(succeeds, command, 120)

    async def settle(self):
        """Wait until the controller has nothing left to write, and every node has applied its rows."""

        async def has_no_plan():
            return (await self.shell.run("kubectl ko plan"))[0] == 0

        await until(has_no_plan, "the plan is empty", timeout=60)
        await self.output("kubectl ko nbctl --wait=hv sync")


@asynccontextmanager
async def installed_cluster(name, *, with_multus=True, **options):
    options |= {"kubernetes": "real", "nodes_run": "containers", "ovn": "none", "kube_proxy": "nftables"}
    async with chart_lab(name, nodes=2, bgp=True, **options) as lab:
        await lab.load_images(IMAGE)
        await lab.node_exec("fabric", "sh", "-c", _WIRING)
        cluster = InstalledCluster(lab)
        await cluster.configure({})
        if with_multus:
            for node in lab.node_names:
                install_plugin(lab, node)
        yield cluster
