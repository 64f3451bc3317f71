"""Lists every difference between a running lab with `chart_defaults` and manifests/ovnbridge.yaml, with its reason.

A new container, flag, variable or kind of object in the chart fails a test here until the lab has it, or it is listed.
"""

from __future__ import annotations

from pathlib import Path

import pytest
import pytest_asyncio
import yaml
from ovnbridge_lab import LabError

from tests.support.chart import ROOT
from tests.support.labs import chart_lab

pytestmark = pytest.mark.asyncio(loop_scope="module")

COMPONENTS = {
    ("kube-ovn-controller", "--role=controller"): "controller",
    ("kube-ovn-cni", "--role=cni"): "cni-node1",
    ("kube-ovn-webhook", "--role=webhook"): "webhook",
    ("ovn-central", "nb"): "nb",
    ("ovn-central", "sb"): "sb",
    ("ovn-central", "relay"): "relay",
    ("ovn-central", "northd"): "northd",
    ("ovs-ovn", "switch-db"): "ovsdb-node1",
    ("ovs-ovn", "switch"): "vswitchd-node1",
    ("ovn-controller", "controller"): "ovn-controller-node1",
}
"""The lab's component for each container, which is given by its workload and the last word of its command."""
CONTAINERS_LEFT_OUT = {
    ("ovn-central", "/etc/ovn"): "it gives the files to the pod's user, and a lab's processes run as root",
    ("ovn-central", "--role=monitor"): "it only reads; tests/failures runs it",
    ("kube-ovn-pinger", "--role=pinger"): "its pods would show in every test; test_pinger.py runs it",
}
NO_VOLUMES = "a lab has directories in place of volumes"
FLAGS = {
    "--kubeconfig": "there is no pod with a token; the file has the same ServiceAccount",
    "--bind-socket": NO_VOLUMES,
    "--cert-dir": NO_VOLUMES,
    "--cni-bin-dir": NO_VOLUMES,
    "--cni-conf-dir": NO_VOLUMES,
    "--ovs-socket": NO_VOLUMES,
    "--kube-proxy-replacement": "only real nodes can run kube-proxy",
    "--port": "the API server calls the webhook directly, on the port of its Service",
}
NO_NODE = "the databases run on the machine `central`, which is no Node"
VARIABLES = {
    "DATAPATH": "the kernel datapath needs a module; --datapath kernel selects it",
    "OVN_DB_IPS": NO_NODE,
    "OVN_DB_NODES": NO_NODE,
    "OVN_DBDIR": NO_VOLUMES,
    "OVN_RUNDIR": NO_VOLUMES,
    "OVS_DBDIR": NO_VOLUMES,
    "OVS_RUNDIR": NO_VOLUMES,
    "OVN_TLS_DIR": "the lab writes the Secret there, and signs the nodes' certificates: a request needs a pod's token",
}
NO_PODS = "the containers run as processes: without probes, limits, security contexts and leader labels"
NEEDS_BOUND_TOKENS = "the policies identify a node by its pod's token; tests/install runs them"
KINDS_LEFT_OUT = {
    "DaemonSet": NO_PODS,
    "Deployment": NO_PODS,
    "Service": "they would select no pod",
    "ValidatingAdmissionPolicy": NEEDS_BOUND_TOKENS,
    "ValidatingAdmissionPolicyBinding": NEEDS_BOUND_TOKENS,
}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    # /proc does not have the arguments and the environment of a forked role.
    async with chart_lab(nodes=1, supervisors=True, fork_server="") as lab:
        yield lab


@pytest.fixture(scope="module")
def objects():
    text = Path(ROOT, "manifests", "ovnbridge.yaml").read_text()
    return list(filter(None, yaml.load_all(text, Loader=getattr(yaml, "CSafeLoader", yaml.SafeLoader))))


@pytest.fixture(scope="module")
def containers(objects):
    by_command = {}
    for workload in (obj for obj in objects if "template" in obj.get("spec", {})):
        pod = workload["spec"]["template"]["spec"]
        for container in (*pod.get("initContainers", ()), *pod["containers"]):
            by_command[workload["metadata"]["name"], container["command"][-1]] = container
    return by_command


def words_of(pid, file):
    return Path(f"/proc/{pid}/{file}").read_text().split("\0")[:-1]


def environment_of(pid):
    return dict(word.split("=", 1) for word in words_of(pid, "environ"))


async def test_the_lab_runs_each_container(containers):
    assert containers.keys() - COMPONENTS.keys() == CONTAINERS_LEFT_OUT.keys()


async def test_the_command_lines_differ_only_in_the_listed_flags(lab, containers):
    different = set()
    for key, component in COMPONENTS.items():
        program, *in_chart = (*containers[key]["command"], *containers[key].get("args", ()))
        in_lab = words_of(lab.component(component).pid, "cmdline")[3 if program == "ovnbridge" else 1 :]
        different |= {word.partition("=")[0] for word in set(in_chart) ^ set(in_lab)}
    assert different == FLAGS.keys()


async def test_the_environments_differ_only_in_the_listed_variables(lab, containers):
    inherited = environment_of(lab.component("api").pid)
    different = set()
    for key, component in COMPONENTS.items():
        in_lab = environment_of(lab.component(component).pid)
        in_chart = {variable["name"]: variable.get("value") for variable in containers[key].get("env", ())}
        for name, value in in_chart.items():
            if name not in in_lab or value not in (None, in_lab[name]):  # None is a field of the pod
                different.add(name)
        different |= {name for name, value in in_lab.items() if name not in in_chart and inherited.get(name) != value}
    assert different - {"LC_CTYPE"} == VARIABLES.keys()  # Python sets that one.


async def test_the_lab_has_each_object(lab, objects):
    expected = [obj for obj in objects if obj["kind"] not in KINDS_LEFT_OUT]
    references = [{key: obj[key] for key in ("apiVersion", "kind", "metadata")} for obj in expected]
    listed = await lab.kubectl("get", "-o", "name", "-f", "-", input=yaml.safe_dump_all(references))
    assert len(listed.split()) == len(expected)
    assert {obj["kind"] for obj in objects} >= KINDS_LEFT_OUT.keys()


@pytest.mark.parametrize("component", ["controller", "cni-node1", "webhook"])
async def test_a_role_has_only_the_permissions_of_its_account(lab, component):
    (flag,) = (word for word in words_of(lab.component(component).pid, "cmdline") if word.startswith("--kubeconfig="))
    (user,) = yaml.safe_load(Path(flag.partition("=")[2]).read_text())["users"]
    as_the_role = ("curl", "-sSf", "--noproxy", "*", "-H", f"Authorization: Bearer {user['user']['token']}")
    with pytest.raises(LabError, match="403"):
        await lab.central_exec(*as_the_role, "http://127.0.0.1:6443/api/v1/namespaces/kube-system/secrets")


async def test_a_node_cannot_write_the_chassis_of_another(lab):
    tls = lab.remote.paths.tls("node1")
    remote = (await lab.vsctl("node1", "get", "Open_vSwitch", ".", "external_ids:ovn-remote")).strip('"\n')
    client = ("ovn-sbctl", f"--db={remote}", "--no-leader-only", "-p", f"{tls}/key", "-c", f"{tls}/cert")
    with pytest.raises(LabError, match=r"RBAC rules .* prohibit"):
        await lab.node_exec("node1", *client, "-C", f"{tls}/cacert", "chassis-add", "other", "geneve", "192.0.2.1")
