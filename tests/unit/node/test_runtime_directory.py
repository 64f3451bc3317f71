"""The agent finds the runtime's directory of CNI plug-ins, and names the value to set if the runtime still fails."""

from __future__ import annotations

import asyncio

import pytest

from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.resource import NODE, POD
from ovnbridge.node import conditions
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.cni import runtime
from ovnbridge.node.reporter import Reporter
from tests.support.virtual_time import in_virtual_time

CONFIG = "etc/containerd/config.toml"
DEBIAN = """version = 2
[plugins]
  [plugins."io.containerd.grpc.v1.cri"]
    [plugins."io.containerd.grpc.v1.cri".cni]
      bin_dir = "/usr/lib/cni"
      conf_dir = "/etc/cni/net.d"
"""
VERSION_3 = "[plugins.'io.containerd.cri.v1.runtime'.cni]\nbin_dir = ''\nbin_dirs = ['/a', '/b']"
NOT_FOUND = (
    'Failed to create pod sandbox: rpc error: code = Unknown desc = failed to setup network for sandbox "1f": plugin'
    ' type="kube-ovn" failed (add): failed to find plugin "kube-ovn" in path [/usr/lib/cni]'
)


def process(processes, pid, words, files, network="net:[1]"):
    directory = processes / pid
    (directory / "ns").mkdir(parents=True)
    (directory / "ns/net").symlink_to(network)
    (directory / "comm").write_text(f"{words[0]}\n")
    (directory / "cmdline").write_text("\0".join([*words, ""]))
    for name, text in files.items():
        (directory / "root" / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / "root" / name).write_text(text)


@pytest.mark.parametrize(
    ("words", "files", "named"),
    [
        (["containerd"], {CONFIG: DEBIAN}, ["usr/lib/cni"]),
        (["containerd"], {CONFIG: VERSION_3}, ["a", "b"]),
        (["containerd", "--config", "/k0s.toml"], {CONFIG: DEBIAN, "k0s.toml": VERSION_3}, ["a", "b"]),
        (["containerd", "--config=/k0s.toml"], {"k0s.toml": DEBIAN}, ["usr/lib/cni"]),
        (["containerd"], {CONFIG: f"imports = ['d/*']\n{DEBIAN}", "etc/containerd/d/1": VERSION_3}, ["a", "b"]),
        (["containerd"], {CONFIG: "imports = ['/d/*.toml']", "d/1.toml": DEBIAN}, ["usr/lib/cni"]),
        (["crio"], {"etc/crio/crio.conf.d/10.conf": "[crio.network]\nplugin_dirs = ['/c/']"}, ["c"]),
        (["containerd"], {}, []),
        (["containerd"], {CONFIG: "[plugins"}, []),
        (["containerd-shim"], {CONFIG: DEBIAN}, []),
    ],
)
def test_the_directories_of_a_configuration(tmp_path, words, files, named):
    process(tmp_path, "self", ["ovnbridge"], {})
    process(tmp_path, "7", words, files)
    process(tmp_path, "3", ["containerd"], {CONFIG: DEBIAN}, network="net:[2]")  # in a pod
    assert runtime.plugin_directories(tmp_path) == [tmp_path / "7/root" / name for name in named]


class Api:
    def __init__(self, component):
        event = {"type": "Warning", "reason": "FailedCreatePodSandBox", "message": NOT_FOUND}
        self.events = [event | {"source": {"component": component}, "involvedObject": {"uid": "u"}}]
        self.conditions = []
        self.failures = 1

    async def list(self, *_, **__):
        return {"items": self.events}

    async def patch(self, _resource, _namespace, _name, patch, **_):
        if self.failures:
            self.failures -= 1
            raise TimeoutError
        self.conditions += patch["status"]["conditions"]


async def watched(api, *earlier_conditions):
    cluster = ClusterView("n1")
    node = {"metadata": {"name": "n1"}, "status": {"conditions": list(earlier_conditions)}}
    cluster.replace(NODE, {"n1": convert(node, Node)})
    pod = {"metadata": {"name": "web", "uid": "u"}, "spec": {"nodeName": "n1"}, "status": {"phase": "Pending"}}
    cluster.apply(POD, "a/web", convert(pod, Pod))
    reporter = Reporter(api, node_name="n1", failures=())
    watch = runtime.PluginWatch(cluster, reporter)
    keeping = conditions.keep_condition(cluster, reporter, "NotFound", lambda: watch.problem, watch.changed)
    tasks = [asyncio.create_task(work) for work in (watch.run(), keeping)]
    await asyncio.sleep(60)
    watch.called()
    await asyncio.sleep(60)
    assert tasks[0].done()
    tasks[1].cancel()
    return [(condition["type"], condition["status"], condition["message"]) for condition in api.conditions]


@in_virtual_time
async def test_the_node_names_the_value_until_the_runtime_calls_the_plug_in():
    remedy = "the runtime looks for CNI plug-ins in /usr/lib/cni: set the chart's value cni_conf.CNI_BIN_DIR to that"
    assert await watched(Api("kubelet")) == [("NotFound", "True", remedy), ("NotFound", "False", "")]


@in_virtual_time
async def test_a_node_without_the_problem_gets_no_condition_and_loses_an_earlier_one():
    assert await watched(Api("another")) == []
    assert await watched(Api("another"), {"type": "NotFound", "status": "True"}) == [("NotFound", "False", "")]
