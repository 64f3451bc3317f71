"""What programs written for Kube-OVN do with ovn-central: find the leader by its label, and run OVN's tools there."""

from __future__ import annotations

import asyncio
import json
import time

from install_harness import get
from ovnbridge_lab.nodes.node import find_node_binaries

from tests.support.waiting import until

DAEMONS = ("nb", "sb", "northd")


class Central:
    """The pods of ovn-central. `container` has NB's tools."""

    def __init__(self, lab, namespace, container):
        self.lab = lab
        self.namespace = namespace
        self.container = container

    async def leaders(self):
        """Return each daemon's labelled pod, or None unless each label and its Service select the same single pod."""
        objects = (await get(self.lab, "-n", self.namespace, "pods,endpointslices"))["items"]
        leaders = {}
        for daemon in DAEMONS:
            labelled = [obj for obj in objects if labels(obj).get(f"ovn-{daemon}-leader") == "true"]
            slices = [obj for obj in objects if labels(obj).get("kubernetes.io/service-name") == f"ovn-{daemon}"]
            endpoints = [endpoint for part in slices for endpoint in part["endpoints"] or ()]
            ready = [endpoint["targetRef"]["name"] for endpoint in endpoints if endpoint["conditions"]["ready"]]
            if len(labelled) != 1 or ready != [labelled[0]["metadata"]["name"]]:
                return None
            leaders[daemon] = labelled[0]
        return leaders

    async def in_leader(self, script):
        """Run a script in the pod that has NB's label."""
        selector = ("get", "pod", "-l", "ovn-nb-leader=true", "-o", "name")
        (pod,) = (await self.lab.kubectl("-n", self.namespace, *selector)).split()
        return await self.lab.kubectl(
            "-n", self.namespace, "exec", pod, "-c", self.container, "--", "sh", "-ec", script
        )

    async def check_backup(self):
        """Back up NB in the labelled pod, which must lead. A leader-only client must also get there by the Service."""
        status = await self.in_leader("ovs-appctl -t /var/run/ovn/ovnnb_db.ctl cluster/status OVN_Northbound")
        assert "Role: leader" in status
        backup = await self.in_leader("ovsdb-client backup unix:/var/run/ovn/ovnnb_db.sock OVN_Northbound")
        rows = json.loads(backup.splitlines()[3])
        assert "ovn-default" in {switch["name"] for switch in rows["Logical_Switch"].values()}
        await until(self._kube_proxy_forwards_to_leader, "kube-proxy's rule for NB's leader")
        address = (await get(self.lab, "-n", self.namespace, "service", "ovn-nb"))["spec"]["clusterIP"]
        client = f"ovn-nbctl --timeout=30 --db=ssl:{address}:6641 -p key -c cert -C cacert"
        assert "ovn-default" in await self.in_leader(f"cd /var/run/tls; {client} ls-list")

    async def _kube_proxy_forwards_to_leader(self):
        """Return whether the leader's node has the Service's rule, which lags the EndpointSlice by up to a second."""
        leaders = await self.leaders()
        if not leaders:
            return False
        pod = leaders["nb"]
        rules = await self.lab.node_exec(pod["spec"]["nodeName"], "nft", "list", "table", "ip", "kube-proxy")
        address = pod["status"]["podIP"]
        # kube-proxy 1.36 has a map of endpoints, and 1.34 a rule for each.
        return f"{address} . 6641" in rules.stdout or f"{address}:6641" in rules.stdout

    async def lose_leader(self):
        """Kill NB's leader as a failing node does, and return the seconds until each daemon's label has left it.

        The kubelet stops first, so the pod stays Ready and keeps its labels unless another member removes them.
        """
        pod = (await until(self.leaders, "one leader of each daemon", timeout=120))["nb"]
        node, name = pod["spec"]["nodeName"], pod["metadata"]["name"]
        await self.lab.component(f"kubelet-{node}").stop()
        containers = [status["containerID"].partition("://")[2] for status in pod["status"]["containerStatuses"]]
        kill = (str(find_node_binaries() / "ctr"), "-n", "k8s.io", "tasks", "kill", "--all", "-s", "KILL")
        await asyncio.gather(*(self.lab.node_exec(node, *kill, container, timeout=60) for container in containers))
        killed = time.monotonic()

        async def moved():
            leaders = await self.leaders()
            return leaders and name not in {leader["metadata"]["name"] for leader in leaders.values()}

        await until(moved, "the labels and Services leave the lost node", timeout=120)
        return node, time.monotonic() - killed


def labels(obj):
    return obj["metadata"].get("labels", {})
