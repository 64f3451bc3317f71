"""Puts two real nodes into the state that Kube-OVN left: its databases, objects, Open vSwitch rows, links and rules.

The workloads are those of Kube-OVN's charts, installed as a Helm release. The scripts in `kube_ovn/programs` stand in
for its programs, in the image of ovnbridge 0.1.0, which has the recording's OVN 25.03.
"""

from __future__ import annotations

import asyncio
import json
import shlex
import subprocess
import tempfile
from functools import partial
from pathlib import Path

from install_harness import NODES
from ovnbridge_lab.nodes.node import find_node_binaries
from ovnbridge_lab.objects import wait_for_crds

from ovnbridge.model.names import annotation
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster
from tests.support import kube_ovn, ovsdb
from tests.support.earlier_release import RELEASES

PROGRAMS = Path(__file__).with_name("kube_ovn") / "programs"
OLD = RELEASES["0.1.0"]
_MOUNTS = {
    "host-run-ovs": "/var/run/openvswitch",
    "host-run-ovn": "/var/run/ovn",
    "host-config-openvswitch": "/etc/openvswitch",
    "host-config-ovn": "/etc/ovn",
}
_SERVER = ["python3", "-m", "http.server", "--protocol=HTTP/1.1", "--directory=/tmp", "80"]
_GATEWAY_MAC = "1e:01:08:76:ad:92"
"""The provider network's gateway, as the recorded SB knows it."""


def _pods():
    return [pod for pod in kube_ovn.recorded_objects("Pod") if pod["metadata"]["namespace"] != "kube-system"]


def _addresses():
    """A line for each node and pod: its name, address, MAC address and gateway."""
    lines = []
    for one in (*kube_ovn.recorded_objects("Node"), *_pods()):
        metadata = one["metadata"]
        address, cidr, mac, gateway = (
            metadata["annotations"][annotation(key)] for key in ("ip_address", "cidr", "mac_address", "gateway")
        )
        name = ".".join(filter(None, (metadata["name"], metadata.get("namespace"))))
        lines.append(f"{name} {address}/{cidr.partition('/')[2]} {mac} {gateway}\n")
    return "".join(lines)


def _programs():
    files = {path.name: path.read_text() for path in PROGRAMS.iterdir()}
    files |= dict.fromkeys(("kube-ovn-pinger", "start-ovn-monitor.sh"), files["idle.sh"])
    rules = (kube_ovn.RECORDED / "iptables-save.txt").read_text().splitlines(keepends=True)
    rules = [line for line in rules if "KUBE-" not in line]  # The nodes run a kube-proxy of their own.
    files["iptables"] = "".join(line for line in rules if line.startswith(("*", "COMMIT")) or "ovn" in line.lower())
    files["ipsets"] = (kube_ovn.RECORDED / "ipset-save.txt").read_text()
    commands = kube_ovn.policy_commands(kube_ovn.recorded_northbound())
    files["policies"] = "".join(f"nbctl {shlex.join(words)}\n" for words in commands)
    files["addresses"] = _addresses()
    metadata = {"name": "stand-ins", "namespace": "kube-system"}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": files}


def _runnable(objects, image):
    """Give the workloads what the chart's file omits: mounts, privileges, a probe, and a member on each node."""
    for workload in (one for one in objects if one["kind"] in ("Deployment", "DaemonSet")):
        pod = workload["spec"]["template"]["spec"]
        pod.pop("initContainers", None)
        pod["volumes"] = [volume for volume in pod["volumes"] if volume["name"] in _MOUNTS]
        mounts = [{"name": volume["name"], "mountPath": _MOUNTS[volume["name"]]} for volume in pod["volumes"]]
        pod["volumes"].append({"name": "programs", "configMap": {"name": "stand-ins", "defaultMode": 0o755}})
        pod |= {"hostNetwork": True, "tolerations": [{"operator": "Exists"}]}
        container = pod["containers"][0]
        container["image"] = image
        container["securityContext"] = {"privileged": True}
        container["volumeMounts"] = [*mounts, {"name": "programs", "mountPath": "/kube-ovn"}]
        if workload["metadata"]["name"] == "ovn-central":
            workload["spec"]["replicas"] = 2
            apart = {"labelSelector": workload["spec"]["selector"], "topologyKey": "kubernetes.io/hostname"}
            pod["affinity"] = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart]}}
        else:
            container["readinessProbe"] = {"exec": {"command": ["test", "-e", "/tmp/ready"]}, "periodSeconds": 2}
    return objects


def _switch_database(directory, node, version):
    """The recorded database of node1, made that of a node without pods."""
    name = node["metadata"]["name"]
    file = directory / f"{name}.db"
    file.write_bytes((kube_ovn.RECORDED / "conf.db").read_bytes())
    with tempfile.TemporaryDirectory() as sockets:
        server = ovsdb.Server(Path(sockets), file)
        server.start()
        vsctl = partial(ovsdb.vsctl, server)
        for port in vsctl("list-ports", "br-int").split():
            if port.endswith("_h") or port.startswith("ovn-"):
                vsctl("del-port", port)
        tunnel_address = kube_ovn.MEMBERS[name].replace("172.30.", "172.31.")
        settings = {"system-id": node["metadata"]["annotations"][annotation("chassis")], "hostname": name}
        settings |= {"ovn-encap-ip": tunnel_address, "ovn-encap-ip-default": tunnel_address}
        vsctl("set", "Open_vSwitch", ".", *(f"external_ids:{key}={value}" for key, value in settings.items()))
        vsctl("set", "Interface", "ovn0", f"external_ids:iface-id=node-{name}")
        vsctl("clear", "Bridge", "br-phy", "other_config")
        vsctl("set", "Bridge", "br-phy", f"other_config:hwaddr=02:00:00:00:00:0{name[-1]}")
        vsctl("set", "Bridge", "br-uplink", f"other_config:hwaddr=02:00:00:00:01:0{name[-1]}")
        if version < "1.15":
            vsctl("remove", "Open_vSwitch", ".", "external_ids", "ovn-match-northd-version")
        server.stop()
    return file, settings["system-id"]


async def install_plug_in(lab, node):
    """Stands in for the init container of Kube-OVN's agent."""
    plug_in = {"type": "kube-ovn", "server_socket": "/run/openvswitch/kube-ovn-daemon.sock"}
    configuration = {"name": "kube-ovn", "cniVersion": "0.3.1", "plugins": [plug_in]}
    (lab.directory / "plug-in").write_text((PROGRAMS / "plug-in.sh").read_text())
    script = f"""
        install -D {lab.directory}/plug-in /opt/cni/bin/kube-ovn
        echo '{json.dumps(configuration)}' > /etc/cni/net.d/01-kube-ovn.conflist
    """
    await lab.node_exec(node, "sh", "-ec", script)


async def _prepare_node(lab, node, version, image):
    name = node["metadata"]["name"]
    metadata = node["metadata"]
    await lab.kubectl(
        "annotate", "--overwrite", "node", name, *(f"{key}={value}" for key, value in metadata["annotations"].items())
    )
    await lab.kubectl(
        "label",
        "--overwrite",
        "node",
        name,
        *(f"{key}={value}" for key, value in metadata["labels"].items() if "ovn" in key or "provider" in key),
    )
    database, chassis = await asyncio.to_thread(_switch_database, lab.directory, node, version)
    (lab.directory / "addresses").write_text(_addresses())
    script = f"""
        install -D {database} /etc/origin/openvswitch/conf.db
        echo {chassis} > /etc/origin/openvswitch/system-id.conf
        install {lab.directory}/addresses /etc/origin/
        {find_node_binaries() / "ctr"} --namespace=k8s.io images tag {OLD.image_name} {image}
    """
    await lab.node_exec(name, "sh", "-ec", script, timeout=60)
    await install_plug_in(lab, name)
    # The provider network: eth2 of each node on a bridge of the lab's router, which is the physical gateway.
    fabric, machine = [(await lab.remote.in_machine(one))[1].removeprefix("--target=") for one in ("fabric", name)]
    link = f"ip link add up-{name} netns {fabric} type veth peer name eth2 netns {machine}"
    await asyncio.to_thread(subprocess.run, link.split(), check=True)
    await lab.node_exec("fabric", "ip", "link", "set", f"up-{name}", "master", "uplink", "up")
    await lab.node_exec(name, "ip", "link", "set", "eth2", "up")


async def _prepare_databases(lab, version):
    contents = {"nb": (kube_ovn.ipv4_northbound(version), 6643), "sb": (kube_ovn.recorded_southbound(), 6644)}
    await lab.node_exec("node1", "mkdir", "-p", "/etc/origin/ovn")
    for kind, (content, port) in contents.items():
        (lab.directory / kind).write_bytes(content)
        create = ("ovsdb-tool", "--election-timer=5000", "create-cluster", f"/etc/origin/ovn/ovn{kind}_db.db")
        await lab.node_exec("node1", *create, str(lab.directory / kind), f"tcp:[{kube_ovn.MEMBERS['node1']}]:{port}")


async def start(lab, chart):
    """Install Kube-OVN's chart of this name, start the recorded pods, and return the cluster."""
    version = chart[:4]
    objects = kube_ovn.chart_objects(chart)
    image = f"localhost/kubeovn/{parts.image_of(next(one for one in objects if one['kind'] == 'DaemonSet'))}"
    await lab.load_images(await asyncio.to_thread(OLD.image))
    gateway = f"""
        ip link add uplink address {_GATEWAY_MAC} up type bridge
        ip address add 172.29.0.1/24 dev uplink
        ethtool -K uplink tx off
    """
    await lab.node_exec("fabric", "sh", "-ec", gateway)
    # The lab's DNS has no recorded address, so it could start only after the migration.
    await lab.kubectl("-n", "kube-system", "delete", "deployment/coredns", "service/kube-dns")
    for node in kube_ovn.recorded_objects("Node"):
        assert node["metadata"]["name"] in NODES
        await _prepare_node(lab, node, version, image)
    await _prepare_databases(lab, version)

    cluster = Cluster(await lab.connection(), "kube-system", patience=400)
    await cluster.put(_programs())
    release = (lab.kubeconfig, "kube-system", "kube-ovn", _runnable(objects, image), lab.directory)
    await asyncio.to_thread(kube_ovn.install_release, *release)
    await wait_for_crds(lab.kubectl)
    recorded = kube_ovn.recorded_objects("Namespace", *kube_ovn.CUSTOM_KINDS, "NetworkPolicy", "Service", "ConfigMap")
    for manifest in recorded:
        name, namespace = manifest["metadata"]["name"], manifest["metadata"].get("namespace")
        if namespace not in ("kube-system", "default") or name == "ovn-external-gw-config":
            await kube_ovn.store(cluster, manifest)
    await cluster.wait("Kube-OVN runs", lambda: parts.unready(cluster, *parts.WORKLOADS))
    for pod in _pods():
        container = {"name": "server", "image": image, "command": _SERVER, "ports": [{"containerPort": 80}]}
        spec = {"nodeName": pod["spec"]["nodeName"], "containers": [container], "terminationGracePeriodSeconds": 0}
        await cluster.put({"apiVersion": "v1", "kind": "Pod", "metadata": pod["metadata"], "spec": spec})
    await lab.kubectl(
        "wait",
        "--for=condition=Ready",
        "pod",
        "-A",
        "-l",
        f"app in ({','.join(_apps())})",
        "--timeout=300s",
        timeout=310,
    )
    return cluster


def _apps():
    return sorted({pod["metadata"]["labels"]["app"] for pod in _pods()})
