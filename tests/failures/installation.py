"""Runs all of the chart's containers in a lab of two nodes with a real control plane, and Prometheus beside them.

The lab's own OVN daemons and roles are replaced by the chart's commands: the supervisors of `ovnbridge.ovn`, with TLS,
node certificates and Raft clusters of one member. The pingers run in pods, behind the switch. This module simulates
the kubelet: it restarts containers, reports their readiness in Pod objects, and mounts the Secret of the databases.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import struct
import sys
from pathlib import Path
from types import SimpleNamespace

import yaml
from ovnbridge_lab import role_processes
from ovnbridge_lab.processes import run

from ovnbridge.kube.access import SERVICE_ACCOUNT
from ovnbridge.model.resource import POD
from tests.failures.alerting import Prometheus
from tests.failures.containers import Container
from tests.support.waiting import until

ROOT = Path(__file__).parents[2]
SYSTEM = "kube-system"
TLS_SECRET = f"/api/v1/namespaces/{SYSTEM}/secrets/kube-ovn-tls"
DISK_BYTES = 300 << 20
"""The size of the databases' tmpfs. Its free space must be above the threshold of OvnDiskFull."""
_KEPT = ("etcd", "kube-", "router-")
_NO_PREFIX = SimpleNamespace(enter=lambda *command: command)
_PINGERS = """
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: kube-ovn-pinger, namespace: kube-system}
spec:
  selector: {matchLabels: {app: kube-ovn-pinger}}
  template:
    metadata: {labels: {app: kube-ovn-pinger}}
    spec:
      terminationGracePeriodSeconds: 1
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node1, node2]}]
      containers:
        - name: pinger
          image: ovnbridge
          command: [sleep, infinity]
          readinessProbe: {httpGet: {path: /readyz, port: 8080}, periodSeconds: 3, timeoutSeconds: 5}
"""


class Installation:
    """`containers` has `controller`, `nb`, `sb`, … and, for each node, `cni-node1`, `switch-node1`, …."""

    def __init__(self, lab, directory):
        self.lab = lab
        self.directory = directory
        self.containers = {}
        self.prometheus = Prometheus(lab, directory)
        self.central = lab.options.central_addresses[0]
        self.addresses = {node: lab.options.node_addresses(number)[0] for number, node in enumerate(lab.node_names, 1)}
        self.pingers = {}
        """The pinger's Pod of each node."""
        self.mounted = directory / "mounted"
        self.refreshes_mount = True
        self._pods = {}
        """For each Pod that represents containers in the host network: its host, and their names."""
        self._kubelet = None

    async def __aenter__(self):
        try:
            await self._start()
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_):
        if self._kubelet is not None:
            self._kubelet.cancel()
        await asyncio.gather(*(container.kill() for container in self.containers.values()))

    async def _start(self):
        lab = self.lab
        components = [component["name"] for component in (await lab.status())["components"]]
        await asyncio.gather(*(lab.component(name).stop() for name in components if not name.startswith(_KEPT)))
        await run("cc", "-shared", "-fPIC", "-o", f"{self.directory}/clock.so", str(Path(__file__).parent / "clock.c"))
        (self.directory / "offset").write_bytes(bytes(8))
        await lab.central_exec("mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", "/etc/ovn")
        await lab.apply(ROOT / "examples/multus-lab-crd.yaml")
        await self._allow_certificate_requests()
        await self._add_central()
        for node in lab.node_names:
            await self.connect_to_central(node)
            await self._add_node(node)
        self.containers["prometheus"] = await self.prometheus.container()
        for container in self.containers.values():
            container.start()
        self._kubelet = asyncio.create_task(self._act_as_kubelet())
        await lab.apply(_PINGERS)
        await self.follow_pingers()

    # ---- containers

    async def _add(self, name, machine, command, environment, *, probed=True):
        prefix = await self.lab.remote.in_machine(machine)
        environment = {"PYTHONUNBUFFERED": "1", "ENABLE_SSL": "true", "OVN_DB_IPS": self.central, **environment}
        if machine != "node1":
            environment |= {"LD_PRELOAD": self.directory / "clock.so", "CLOCK_OFFSET_FILE": self.directory / "offset"}
        self.containers[name] = Container(prefix, command, environment, self.directory / f"{name}.log", probed=probed)

    async def _add_role(self, component, machine, **environment):
        """Add a role with the lab's flags. It finds the databases through OVN_DB_IPS."""
        command = [word for word in component.command if not word.startswith(("--ovn-nb-addr", "--ovn-sb-addr"))]
        await self._add(component.name, machine, command, component._environment | environment)

    async def _add_central(self):
        options, paths = self.lab.options, self.lab.remote.paths
        controller = role_processes.controller(options, paths, _NO_PREFIX)
        await self._add_role(controller, "central", OVN_TLS_DIR=self.directory / "controller")
        await self._add_role(role_processes.webhook_process(options, paths, _NO_PREFIX), "central")
        environment = {"POD_IP": self.central, "NODE_NAME": "node1", "OVN_TLS_DIR": self.mounted}
        for name in ("nb", "sb"):
            await self._add(name, "central", _supervisor("db", name), environment)
        for name in ("northd", "relay"):
            await self._add(name, "central", _supervisor(name), environment, probed=False)
        await self._add("monitor", "central", self._role("monitor", "--ovs.poll-interval=1"), environment, probed=False)
        await self._add_pod("kube-ovn-controller", "central", "controller")
        await self._add_pod("kube-ovn-webhook", "central", "webhook")
        await self._add_pod("ovn-central", "central", "nb", "sb", "northd", "relay", "monitor")

    async def _add_node(self, node):
        options, paths = self.lab.options, self.lab.remote.paths
        number = self.lab.node_names.index(node) + 1
        await self._add_role(role_processes.node_agent(options, paths, node, number, _NO_PREFIX), node)
        await self._add_role(role_processes.speaker(options, paths, node, number, _NO_PREFIX), node)
        await self._add_pod("kube-ovn-cni", node, f"cni-{node}")
        await self._add_pod("kube-ovn-speaker", node, f"speaker-{node}")
        await self._add_pod("ovs", node, f"switch-db-{node}", f"switch-{node}")
        await self._mount_token(node, await self._add_pod("ovn-controller", node, f"ovn-controller-{node}"))
        environment = {
            "NODE_NAME": node,
            "DATAPATH": self.lab.options.datapath_type,
            "OVN_NODE_CERTIFICATE": "true",
            "OVN_TLS_DIR": self.directory / node,
            "KUBERNETES_SERVICE_HOST": self.central,
            "KUBERNETES_SERVICE_PORT": 6443,
        }
        for name, part in (("switch-db", "switch-db"), ("switch", "switch"), ("ovn-controller", "controller")):
            await self._add(f"{name}-{node}", node, _supervisor(part), environment)

    def _role(self, role, *flags):
        kubeconfig = f"--kubeconfig={self.lab.remote.paths.nodes_kubeconfig}"
        return (sys.executable, "-m", "ovnbridge", f"--role={role}", kubeconfig, *flags)

    async def follow_pingers(self):
        """Run a pinger in the network of each pod of the DaemonSet, and scrape it. Call again for a new pod."""
        for node in self.lab.node_names:
            pod = await eventually(lambda node=node: self._pinger_pod(node), f"the pinger's pod on {node}", 240)
            name, address = pod["metadata"]["name"], pod["status"]["podIP"]
            await self.lab.central_exec("ip", "route", "replace", address, "via", self.addresses[node])
            if self.pingers.get(node, {}).get("metadata", {}).get("name") == name:
                continue
            if f"pinger-{node}" in self.containers:
                await self.containers[f"pinger-{node}"].kill()
            self.pingers[node] = pod
            netns = (await self.lab.remote.sandboxes())[f"{SYSTEM}/{name}"]["netns"]
            pid_file = "--service.ovncontroller.file.pid.path=/run/openvswitch/ovn-controller.pid"
            pinger = self._role("pinger", "--interval=1", "--internal-dns=localhost", pid_file)
            environment = {"NODE_NAME": node, "HOST_IP": self.addresses[node], "POD_NAME": name, "POD_IP": address}
            await self._add(f"pinger-{node}", node, ("nsenter", f"--net=/run/netns/{netns}", *pinger), environment)
            self.containers[f"pinger-{node}"].start()
        self.prometheus.scrape(self._targets())

    async def _pinger_pod(self, node):
        for pod in await self.lab.items(POD, SYSTEM):
            is_pinger = pod["metadata"].get("labels", {}).get("app") == "kube-ovn-pinger"
            runs = pod["status"].get("podIP") and not pod["metadata"].get("deletionTimestamp")
            if is_pinger and runs and pod["spec"]["nodeName"] == node:
                return pod
        return None

    def _targets(self):
        return {
            "kube-ovn-controller": [f"{self.central}:10660"],
            "kube-ovn-monitor": [f"{self.central}:10661"],
            "kube-ovn-webhook": [f"{self.central}:10663"],
            "kube-ovn-cni": [f"{address}:10665" for address in self.addresses.values()],
            "kube-ovn-speaker": [f"{address}:10667" for address in self.addresses.values()],
            "kube-ovn-pinger": [f"{pod['status']['podIP']}:8080" for pod in self.pingers.values()],
        }

    # ---- machines

    async def connect_to_central(self, node):
        """Route between a node and the central machine over a link of their own.

        In a lab, a node's address is on a userspace bridge. In a cluster, it does not depend on ovs-vswitchd.
        """
        lab, address = self.lab, self.addresses[node]
        if (await lab.node_exec(node, "ip", "link", "show", "central", check=False)).returncode:
            await lab.central_exec("ip", "link", "add", node, "type", "veth", "peer", "name", "central", "netns", node)
            await lab.central_exec("ethtool", "-K", node, "tx", "off")
            await lab.central_exec("ip", "link", "set", node, "up")
            await lab.node_exec(node, "ip", "link", "set", "central", "up")
        await lab.central_exec("ip", "route", "replace", address, "dev", node, "src", self.central)
        await lab.node_exec(node, "ip", "route", "replace", self.central, "dev", "central", "src", address)

    def set_clock(self, offset):
        """Shift the wall clock of the containers on the central machine and on node2, by seconds."""
        with (self.directory / "offset").open("r+b") as file:
            file.write(struct.pack("q", offset))

    async def command(self, *words):
        """Run a command of ovnbridge as `kubectl ko` does, with the controller's flags and certificate."""
        variables = (f"OVN_TLS_DIR={self.directory}/controller", "ENABLE_SSL=true", f"OVN_DB_IPS={self.central}")
        kubeconfig = f"--kubeconfig={self.lab.remote.paths.nodes_kubeconfig}"
        command = (
            sys.executable,
            "-m",
            "ovnbridge",
            *words,
            kubeconfig,
            *role_processes.network_flags(self.lab.options),
        )
        return await self.lab.central_exec("env", *variables, *command, check=False, timeout=180)

    # ---- the kubelet's part

    async def _allow_certificate_requests(self):
        rules = yaml.safe_load((ROOT / "charts/ovnbridge/files/ovn-ovs-rules.yaml").read_text())
        rbac = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": "ovn-ovs"}}
        await self.lab.apply(json.dumps({**rbac, "kind": "ClusterRole", "rules": rules}))
        binding = {
            "kind": "ClusterRoleBinding",
            "roleRef": {"kind": "ClusterRole", "name": "ovn-ovs"},
            "subjects": [{"kind": "ServiceAccount", "name": "ovn-ovs", "namespace": SYSTEM}],
        }
        await self.lab.apply(json.dumps(rbac | binding))

    async def _mount_token(self, node, pod):
        """Mount the token of a pod on its node. The controller signs a node's certificate only for such a token."""
        bound = ("--bound-object-kind=Pod", f"--bound-object-name={pod}", "--duration=24h")
        account = self.directory / pod
        account.mkdir()
        (account / "token").write_text(await self.lab.kubectl("create", "token", "ovn-ovs", "-n", SYSTEM, *bound))
        cluster = yaml.safe_load(self.lab.kubeconfig.read_text())["clusters"][0]["cluster"]
        (account / "ca.crt").write_bytes(base64.b64decode(cluster["certificate-authority-data"]))
        await self.lab.node_exec(node, "mount", "--mkdir", "--bind", str(account), str(SERVICE_ACCOUNT))

    async def _add_pod(self, app, machine, *containers):
        name = f"{app}-{machine}"
        annotations = {"lab.ovnbridge.io/run-by-test": "true"}
        metadata = {"name": name, "namespace": SYSTEM, "labels": {"app": app}, "annotations": annotations}
        spec = {
            "nodeName": "node1" if machine == "central" else machine,
            "hostNetwork": True,
            "serviceAccountName": "ovn-ovs",
            "containers": [{"name": container, "image": "ovnbridge"} for container in containers],
        }
        await (await self.lab.client()).create_once(POD, {"metadata": metadata, "spec": spec})
        self._pods[name] = machine, containers
        return name

    async def _act_as_kubelet(self):
        reported = {}
        while True:
            await self._refresh_mount()
            for name, (machine, containers) in self._pods.items():
                ready = all(self.containers[container].ready for container in containers)
                address = self.addresses.get(machine, self.central)
                conditions = [{"type": "Ready", "status": str(ready)}]
                status = {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}], "conditions": conditions}
                if reported.get(name) != status and await self._report(name, status):
                    reported[name] = status
            await asyncio.sleep(1)

    async def _report(self, pod, status):
        with contextlib.suppress(Exception):  # some rows stop the API server
            async with asyncio.timeout(5):
                await (await self.lab.client()).patch(POD, SYSTEM, pod, {"status": status}, subresource="status")
                return True
        return False

    async def _refresh_mount(self):
        with contextlib.suppress(Exception):  # the controller has not created the Secret, or the API server is stopped
            async with asyncio.timeout(2):
                secret = await (await self.lab.client()).request("GET", TLS_SECRET)
            if self.refreshes_mount:
                self.mount({name: base64.b64decode(text) for name, text in secret["data"].items()})

    def mount(self, files):
        """Replace the files of the Secret kube-ovn-tls in the pod ovn-central."""
        self.mounted.mkdir(exist_ok=True)
        for name, content in files.items():
            file, new = self.mounted / name, self.mounted / f".{name}"
            if not file.exists() or file.read_bytes() != content:
                new.write_bytes(content)
                new.replace(file)


async def eventually(condition, what, timeout=120):
    """Like `until`, with a second between the tries."""

    async def slowly():
        return await condition() or await asyncio.sleep(1)

    return await until(slowly, what, timeout)


def _supervisor(*words):
    return (sys.executable, "-m", "ovnbridge.ovn", *words)
