"""A cluster without nodes, for the migration's changes of objects and databases.

The API server and the OVSDB servers are real programs. Pods are only objects, which become Ready at once. A command
that `migrate` runs in a pod runs on this host instead, against those servers. `test_migrate_on_nodes.py` has real pods.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import functools
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from unittest.mock import AsyncMock

import msgspec
from ovnbridge_lab.api import ApiServer
from ovnbridge_lab.kubernetes import RealControlPlane

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.kube.execute import CommandFailed
from ovnbridge.model.resource import DAEMON_SET, DEPLOYMENT, LEASE, NODE, POD
from ovnbridge.operations.installation import cluster as cluster_module
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster, is_ready, name_of
from ovnbridge.operations.migration import chart, command, proof, start
from ovnbridge.operations.sources.files import InputError, parse_manifests
from ovnbridge.operations.sources.live import open_connection
from ovnbridge.ovsdb.log import read_log
from tests.support import kube_ovn, ovsdb
from tests.support.chart import HELM
from tests.support.waiting import until

IMAGE = "registry.example/ovnbridge:1"
_READY = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}


class Killed(BaseException):
    """Ends the command as SIGKILL would: no `except Exception` handles it."""


@functools.lru_cache(maxsize=8)
def _as_json(text, origin):
    return msgspec.json.encode(parse_manifests(text, origin))


def _parse_once(text, origin):
    """Each run of `start` parses the whole chart, and a test that kills the command runs it more than 50 times."""
    return msgspec.json.decode(_as_json(text, origin))


class Simulation:
    """`real` selects Kubernetes' own control plane, and then ovnbridge's controller runs too, with its own token."""

    def __init__(self, directory: Path, monkeypatch, *, real=False, namespace="kube-system"):
        self.directory = directory
        self.files = directory / "migration"
        self.kubeconfig = directory / "kubeconfig"
        self.namespace = namespace
        self.after_write: Callable[[str, str], None] = lambda method, path: None
        """Called with each request of the command that changes something."""
        self.unpullable = set()
        self.sockets = b""
        """/proc/net/tcp of the databases' nodes."""
        self.input_rules = b""
        """The output of `iptables -S INPUT` on each node."""
        self.closed = set()
        """The names of the targets that the traffic test does not reach."""
        self.failing_tests = []
        """What the tests with new pods find after the last step. These need real pods."""
        self.paused = set()
        """The nodes whose ovn-controller is paused."""
        self.document = None
        """What `--output json` prints for the last command."""
        self._real = real
        self._sockets = Path(tempfile.mkdtemp(prefix="migrate-"))
        self._stack = contextlib.AsyncExitStack()
        self._version = "1.17"
        self._controller = None
        self._nodes = None
        self._monkeypatch = monkeypatch

    async def __aenter__(self):
        self._stack.callback(shutil.rmtree, self._sockets)
        if self._real:
            server = await self._stack.enter_async_context(RealControlPlane(directory=self.directory / "plane"))
        else:
            server = ApiServer()
            await server.start()
            self._stack.push_async_callback(server.stop)
        self._server = server
        self.kubeconfig.write_text(json.dumps(server.kubeconfig()))
        self.api = await Connection.open(kubeconfig=str(self.kubeconfig))
        self._stack.push_async_callback(self.api.close)
        self.cluster = Cluster(self.api, self.namespace, patience=60)
        self._monkeypatch.setattr(cluster_module, "execute", self._execute)
        self._monkeypatch.setattr(cluster_module, "_POLL_SECONDS", 0.3 if self._real else 0.05)
        self._monkeypatch.setattr(proof, "baseline", AsyncMock(return_value=[]))
        self._monkeypatch.setattr(proof, "failures", AsyncMock(side_effect=lambda *_: self.failing_tests))
        self._monkeypatch.setattr(command, "open_connection", self._open_observed)
        self._monkeypatch.setattr(chart, "parse_manifests", _parse_once)
        self._monkeypatch.setattr(start, "parse_manifests", _parse_once)
        return self

    async def __aexit__(self, *_):
        await self._stack.aclose()

    async def install(self, objects, *, release="", version="1.17"):
        """Install Kube-OVN with the recorded databases, nodes and objects."""
        self._version = version
        self._start_databases(version)
        await self.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}})
        await self.create(*self._recorded("Node", "Namespace"))
        for node in kube_ovn.MEMBERS:
            await self.api.patch(NODE, "", node, {"metadata": {"labels": {"kube-ovn/role": "master"}}})
        await self.create(*(one for one in self._recorded("Service") if one["metadata"]["namespace"] == "app"))
        self._start_nodes()
        if release:
            await self.install_release(release, objects)
        else:
            await self.create(*objects)
        await until(lambda: self.cluster.items(parts.SWITCH[0]), "the DaemonSets")
        await self.cluster.wait("the CRDs are served", self._unserved_kinds)
        await self._create_recorded()
        await self.cluster.wait("Kube-OVN runs", lambda: parts.unready(self.cluster, *parts.WORKLOADS))

    def _recorded(self, *kinds):
        """The API server has only IPv4 addresses for Services."""
        objects = kube_ovn.recorded_objects(*kinds, version=self._version)
        for spec in (manifest["spec"] for manifest in objects if manifest["kind"] == "Service"):
            for field in ("clusterIPs", "ipFamilies", "ipFamilyPolicy"):
                del spec[field]
        return [
            manifest
            for manifest in objects
            if ":" not in manifest["spec"].get("clusterIP", manifest["spec"].get("vip", ""))
        ]

    def resume(self, recorded):
        """Take the cluster and the command's directory from a folder of `tools/record_migration.py`."""
        shutil.copytree(recorded / "migration", self.files)
        self._server.restore(json.loads((recorded / "cluster.json").read_text()))
        self._serve_databases({file.name: file.read_bytes() for file in (recorded / "databases").iterdir()})
        self._start_nodes()

    async def install_release(self, name, objects):
        await asyncio.to_thread(
            kube_ovn.install_release, self.kubeconfig, self.namespace, name, objects, self.directory
        )

    async def helm(self, *words):
        return await asyncio.to_thread(kube_ovn.helm, self.kubeconfig, self.namespace, *words)

    async def create(self, *objects):
        for manifest in objects:
            await kube_ovn.store(self.cluster, manifest)

    async def _unserved_kinds(self):
        for kind in kube_ovn.CUSTOM_KINDS:
            await self.cluster.resource_of({"apiVersion": "kubeovn.io/v1", "kind": kind})
        return []

    async def _create_recorded(self):
        objects = self._recorded(*kube_ovn.CUSTOM_KINDS, "NetworkPolicy")
        for pod in self._recorded("Pod"):
            if pod["metadata"]["namespace"] != "kube-system":
                await self.create(
                    {
                        "apiVersion": "v1",
                        "kind": "ServiceAccount",
                        "metadata": {"name": "default", "namespace": pod["metadata"]["namespace"]},
                    }
                )
                container = {"name": "one", "image": "registry.example/application:1"}
                objects.append(
                    {
                        **pod,
                        "spec": {"nodeName": pod["spec"]["nodeName"], "containers": [container]},
                        "status": {**_READY, "podIPs": pod["status"]["podIPs"]},
                    }
                )
        await self.create(*objects)

    # -- The command

    async def migrate(self, *words):
        """Run the command in this process, and return its exit status and its output."""
        parser = argparse.ArgumentParser()
        command.add_command(parser.add_subparsers(), lambda run: run)
        options = [f"--kubeconfig={self.kubeconfig}", f"--directory={self.files}"]
        if words[0] == "start" and not any(word.startswith("--manifests") for word in words):
            options += [f"--helm={HELM}", f"--image={IMAGE}"]
        values = parser.parse_args(["migrate", words[0], "--timeout=120", *options, *words[1:]])
        try:
            result = await values.run(values)
        except InputError as error:
            return 1, str(error)
        self.document = json.loads(msgspec.json.encode(result.value))
        return result.status, "\n".join(result.lines(result.value))

    async def succeeds(self, *words):
        status, output = await self.migrate(*words)
        assert status == 0, output
        return output

    async def _open_observed(self, kubeconfig, **options):
        connection = await open_connection(kubeconfig, **options)
        request = connection.request

        async def observed(method, path, **options):
            if self._nodes and self._nodes.done():  # Otherwise the command would wait for pods, and blame them.
                self._nodes.result()
            reply = await request(method, path, **options)
            if method != "GET" and "dryRun" not in (options.get("params") or {}):
                self.after_write(method, path)
            return reply

        connection.request = observed
        return connection

    # -- Databases

    def _start_databases(self, version):
        contents = {
            "ovnnb_db": kube_ovn.recorded_northbound(version),
            "ovnsb_db": kube_ovn.recorded_southbound(version),
        }
        contents |= dict.fromkeys(kube_ovn.MEMBERS, (kube_ovn.RECORDED / "conf.db").read_bytes())
        self._serve_databases(contents)

    def _serve_databases(self, contents):
        """NB has the schema of the project that runs. SB has that of this host's ovn-northd."""
        self.servers = {}
        backup = self.files / "nb.backup"
        schema, _ = read_log(backup.read_bytes() if backup.exists() else contents["ovnnb_db"])
        (self._sockets / "old.ovsschema").write_text(json.dumps(schema))
        for name, content in contents.items():
            file = self._sockets / f"{name}.db"
            file.write_bytes(content)
            if name == "ovnsb_db":
                subprocess.run(["ovsdb-tool", "convert", file, "/usr/share/ovn/ovn-sb.ovsschema"], check=True)
            self.servers[name] = ovsdb.Server(self._sockets, file, name)
            self.servers[name].start()
            self._stack.callback(self.servers[name].kill)
        self.nb, self.sb = self.servers["ovnnb_db"], self.servers["ovnsb_db"]
        self._northd = self._stack.enter_context(contextlib.ExitStack())
        self._restart_northd()

    def _restart_northd(self):
        """This host's ovn-northd serves both projects. Each starts its own when NB has its schema."""
        self._northd.close()
        options = (f"--ovnnb-db={self.nb.remote}", f"--ovnsb-db={self.sb.remote}", f"--unixctl={self._sockets}/northd")
        northd = ovsdb.spawn("ovn-northd", "-vconsole:off", f"--log-file={self.directory}/northd.log", *options)
        self._northd.callback(northd.wait)
        self._northd.callback(northd.kill)

    def rows(self):
        return read_log(
            subprocess.run(["ovsdb-client", "backup", self.nb.remote], check=True, capture_output=True).stdout
        )[1]

    def schema(self):
        return json.loads(subprocess.check_output(["ovsdb-client", "get-schema", self.nb.remote]))

    def vsctl(self, node, *words):
        return ovsdb.vsctl(self.servers[node], *words)

    async def _execute(self, _connection, _namespace, pod, _container, command, *, stdin=b""):
        pod = await self.cluster.find(POD, pod)
        node = pod["spec"]["nodeName"]
        words = [word.replace("/var/run/ovn", str(self._sockets)) for word in command]
        words = [word.replace("/tmp/copy.db", f"{self._sockets}/copy.db") for word in words]
        schema = kube_ovn.NB_SCHEMA if parts.runs_ovnbridge(pod) else f"{self._sockets}/old.ovsschema"
        words = [word.replace(kube_ovn.NB_SCHEMA, schema) for word in words]
        if words[0] == "ovs-vsctl":
            words.insert(1, f"--db={self.servers[node].remote}")
        elif words[0] == "ovn-appctl":
            {"debug/pause": self.paused.add, "debug/resume": self.paused.discard}[words[-1]](node)
            return b""
        elif "/proc/net/tcp" in words[-1]:
            return self.sockets
        elif "saved-flows" in words[-1]:
            return b"saved"
        elif "ovnbridge.probe.ports" in words:
            return b'{"taken": [], "pid": 0}'
        elif words[-1].startswith(("kill ", "iptables ")):
            return self.input_rules
        elif words[-1] == "ovnbridge.probe.sample":
            request = json.loads(stdin)
            names = request["targets"] if request["only"] is None else request["only"][f"node {node}"]
            outcomes = {name: "no answer" if name in self.closed else "open" for name in names}
            return json.dumps({f"node {node}": outcomes}).encode()
        elif words[:2] == ["ovnbridge", "plan"]:
            if not self._real:
                return b'{"operations": []}'
            await until(lambda: self._controller, "the controller")
            words = [sys.executable, "-m", *words, *self._controller_flags]
        return await self._run_here(words, stdin)

    async def _run_here(self, words, stdin):
        pipe = asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(*words, stdin=pipe, stdout=pipe, stderr=pipe)
        output, errors = await process.communicate(stdin)
        if process.returncode:
            raise CommandFailed(errors.decode(), output)
        if {"ovsdb-client", "convert"} <= set(words):
            # Without Raft, ovsdb-server 4.0 announces the schema that it started with, and ovn-northd believes that.
            self.nb.stop()
            self.nb.start()
            self._restart_northd()
        if {"transact", "convert", "set"} & set(words) and "ovsdb-tool" not in words:
            self.after_write("EXEC", words[0])
        return output

    # -- Stand-ins for the kubelets and for Kube-OVN's controller

    def _start_nodes(self):
        self._nodes = asyncio.create_task(self._run_nodes())
        self._stack.push_async_callback(self._stop_nodes)

    async def _stop_nodes(self):
        self._nodes.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await self._nodes
        self._stop_controller()

    async def _run_nodes(self):
        reconciled = None
        while True:
            with contextlib.suppress(ApiError):  # an object has gone since it was listed
                if self._real:
                    await self._renew_nodes()
                    await self._run_pods()
                elif (version := self._server.version) != reconciled:  # Polling would slow the command down.
                    await self._create_pods()
                    await self._run_pods()
                    reconciled = version
            await asyncio.sleep(0.5 if self._real else 0.05)

    async def _renew_nodes(self):
        now = subprocess.getoutput("date -u +%FT%T.%6NZ")
        for node in await self.cluster.items(NODE):
            metadata = {"name": name_of(node), "namespace": "kube-node-lease"}
            await self.cluster.put(
                {"apiVersion": LEASE.api_version, "kind": "Lease", "metadata": metadata, "spec": {"renewTime": now}}
            )

    async def _create_pods(self):
        """Give each workload a pod on each node. It adopts the pods that its selector finds, as Kubernetes' do."""
        pods = await self.cluster.items(POD)
        for workload in (*await self.cluster.items(DAEMON_SET), *await self.cluster.items(DEPLOYMENT)):
            metadata, template = workload["metadata"], workload["spec"]["template"]
            selector = workload["spec"]["selector"]["matchLabels"].items()
            selected = [pod for pod in pods if selector <= pod["metadata"].get("labels", {}).items()]
            owner = [
                {"apiVersion": "apps/v1", "kind": workload["kind"], "name": metadata["name"], "uid": metadata["uid"]}
            ]
            for pod in selected:
                if not pod["metadata"].get("ownerReferences") and not metadata.get("deletionTimestamp"):
                    await self.cluster.patch(pod, {"metadata": {"ownerReferences": owner}})
                elif parts.image_of(pod) != parts.image_of(workload) and metadata["name"] != "ovs-ovn":
                    await self.cluster.delete(pod)
            labels = {**template["metadata"]["labels"], "pod-template-hash": "1"}
            prefix = f"{metadata['name']}-1-" if workload["kind"] == "Deployment" else f"{metadata['name']}-"
            for node in kube_ovn.MEMBERS.keys() - {pod["spec"]["nodeName"] for pod in selected}:
                identity = {"generateName": prefix, "labels": labels, "ownerReferences": owner}
                await self.api.create(
                    POD, self.namespace, {"metadata": identity, "spec": {**template["spec"], "nodeName": node}}
                )
            status = {"observedGeneration": 1, "desiredNumberScheduled": 2, "numberReady": sum(map(is_ready, selected))}
            if workload["kind"] == "DaemonSet" and not status.items() <= workload.get("status", {}).items():
                await self.api.patch(
                    DAEMON_SET, self.namespace, metadata["name"], {"status": status}, subresource="status"
                )

    async def _run_pods(self):
        controllers = []
        for pod in await self.cluster.items(POD):
            place = (POD, self.namespace, name_of(pod))
            if pod["metadata"].get("deletionTimestamp"):
                await self.api.delete(*place, grace=0)
            elif not pod["spec"].get("nodeName") or parts.image_of(pod) in self.unpullable:
                continue
            elif not is_ready(pod):
                if name_of(pod).startswith("ovn-central") and parts.runs_ovnbridge(pod):
                    convert = ["ovsdb-client", "convert", self.nb.remote, kube_ovn.NB_SCHEMA]
                    await asyncio.to_thread(subprocess.check_call, convert)
                    self._restart_northd()
                if "/kube-ovn/start-controller.sh" in parts.command_line(pod) and self.files.exists():
                    await self.write_kube_ovns_groups()
                await self.api.patch(*place, {"status": _READY}, subresource="status")
            elif "--role=controller" in parts.command_line(pod):
                controllers.append(pod)
        if not controllers:
            self._stop_controller()
        elif self._real and self._controller is None:
            await self._start_controller(controllers[0])

    async def write_kube_ovns_groups(self):
        """Kube-OVN's controller writes the groups of the policies and nodes as the recording has them."""
        for words in kube_ovn.policy_commands(kube_ovn.recorded_northbound(self._version)):
            await asyncio.to_thread(ovsdb.nbctl, self.nb, *words)

    async def _start_controller(self, pod):
        path = f"/api/v1/namespaces/{self.namespace}/serviceaccounts/{pod['spec']['serviceAccountName']}/token"
        token = json.loads(await self.api.request("POST", path, body=b"{}"))["status"]["token"]
        config = json.loads(self.kubeconfig.read_text())
        config["users"][0]["user"] = {"token": token}
        (self.directory / "controller.kubeconfig").write_text(json.dumps(config))
        self._controller_flags = [
            *parts.command_line(pod)[2:],
            f"--kubeconfig={self.directory / 'controller.kubeconfig'}",
            f"--ovn-nb-addr={self.nb.remote}",
            f"--ovn-sb-addr={self.sb.remote}",
            f"--pod-namespace={self.namespace}",
            f"--pprof-port={ovsdb.free_port()}",
        ]
        environment = {**os.environ, "POD_NAME": name_of(pod), "POD_IPS": "127.0.0.1", "ENABLE_BIND_LOCAL_IP": "true"}
        with (self.directory / "controller.log").open("a") as log:
            words = (sys.executable, "-m", "ovnbridge", "--role=controller", *self._controller_flags)
            self._controller = ovsdb.spawn(*words, stdout=log, stderr=log, env=environment)

    def _stop_controller(self):
        if self._controller is not None:
            self._controller.kill()
            self._controller.wait()
            self._controller = None

    # -- Observations

    async def installed(self):
        """The network's objects, without the fields that the API server and Kubernetes' controllers write."""
        objects = {}
        for manifest in (await parts.find(self.cluster)).objects:
            kept = {key: value for key, value in manifest.items() if key not in ("metadata", "status")}
            annotations = manifest["metadata"].get("annotations") or {}
            annotations = {
                key: value
                for key, value in annotations.items()
                if ".kubernetes.io/revision" not in key and "deprecated.daemonset" not in key
            }
            objects[manifest["kind"], name_of(manifest)] = {
                **kept,
                "labels": manifest["metadata"].get("labels") or {},
                "annotations": annotations,
            }
        return {key: value for key, value in objects.items() if key[0] != "Lease"}

    async def switch_images(self):
        return {pod["spec"]["nodeName"]: parts.image_of(pod) for pod in await parts.pods_of(self.cluster, parts.SWITCH)}
