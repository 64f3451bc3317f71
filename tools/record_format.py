"""Records what a release stores, by running that release in a lab of two nodes. Needs root.

    tools/record_format.py COMMIT   write tests/compatibility/data/stored-COMMIT.tar.xz

The sample holds the Kubernetes objects, the database files of OVN and of each node's Open vSwitch, and the series
of /metrics. If the release can make them, it also holds a sysdump and the Secrets with certificates. Since format 3,
further labs add a sysdump of each example in `EXAMPLES`, and a sysdump and the Raft files of the large layout.
Since format 4, two more add exported flow files and the files of a DPDK node. They need the programs of
`VARIANT=dpdk tools/with-image-programs`. Format 5 adds sysdumps with tenant networks, cluster access, EVPN and the
messages between controller and agents, and two migrations (`record_migration.py`). Format 6 adds a sysdump with a
platform's grant, and with the NodeMessages that the other sysdumps lack.
"""

from __future__ import annotations

import asyncio
import importlib
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path
from typing import Any

from public_api import DATA, checkout
from record_migration import migrations

KINDS = ("Namespace", "Node", "Pod", "Service", "EndpointSlice", "IP", "Subnet", "Vpc")
EXTRA = """
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: second}
spec: {cidrBlock: 10.77.0.0/24, natOutgoing: true}
---
apiVersion: v1
kind: Pod
metadata:
  name: fixed
  namespace: first-light
  annotations: {ovn.kubernetes.io/logical_switch: second, ovn.kubernetes.io/ip_address: 10.77.0.7}
spec: {containers: [{name: pause, image: pause}]}
"""
SERVICES = """
apiVersion: v1
kind: Service
metadata: {name: peers, namespace: orders}
spec: {clusterIP: None, selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: legacy, namespace: monitoring}
spec: {ports: [{port: 80}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: legacy, namespace: monitoring, labels: {kubernetes.io/service-name: legacy}}
addressType: IPv4
ports: [{port: 80}]
endpoints: [{addresses: [203.0.113.10]}]
"""
"""A headless Service to share, and one with a hand-written endpoint."""
EXAMPLES = {
    "vpc-nat": ("--for=jsonpath={.status.ready}=true", "ovn-snat-rules/shop", "ovn-dnat-rules/admin", "ovn-fips/web"),
    "nat-gateway": ("--for=condition=Ready", "iptables-snat-rules/shop", "iptables-dnat-rules/shop-web"),
    "egress-gateway": ("--for=condition=Ready", "-n", "billing", "vpc-egress-gateways/partners"),
}
"""The arguments with which `kubectl wait` waits for each example."""
PATIENCE = 300
GATEWAYS = ("label", "node", "node1", "node2", "ovn.kubernetes.io/external-gw=true")


async def sysdump(lab: Any, file: Path, *flags: str) -> None:
    """Run the release's sysdump command, with the flags of the controller."""
    await asyncio.sleep(5)  # statuses are written last
    command = [sys.executable, "-m", "ovnbridge", "sysdump", f"--kubeconfig={lab.kubeconfig}", "-o", str(file)]
    for kind in ("nb", "sb"):
        sockets = lab.directory.glob(f"central/run/ovn{kind}_db*.sock")
        command.append(f"--{kind}={','.join(f'unix:{socket}' for socket in sockets)}")
    await asyncio.to_thread(subprocess.run, [*command, *flags], check=True)


async def example(package: Any, root: Path, name: str, target: Path) -> None:
    """Save a sysdump of a lab that runs one example."""
    async with package.Lab(f"format{os.getpid()}", nodes=2) as lab:
        await lab.apply(root / "examples" / "multus-lab-crd.yaml")
        await lab.kubectl("wait", "--for=condition=Established", "crd/network-attachment-definitions.k8s.cni.cncf.io")
        await lab.apply(root / "examples" / f"{name}.yaml")
        await lab.kubectl("wait", "--timeout=150s", *EXAMPLES[name], timeout=160)
        await lab.wait_pods()
        await sysdump(lab, target / f"{name}.tar.gz")


async def large_layout(package: Any, root: Path, target: Path) -> None:
    """Save a sysdump and one member's Raft files of a lab with the large layout."""
    options = {"nodes": 2, "ovn": "raft3", "controller_args": ("--nb-layout=large",)}
    async with package.Lab(f"format{os.getpid()}", **options) as lab:
        await lab.apply(root / "examples" / "first-light.yaml")
        await lab.apply(EXTRA)
        await lab.wait_pods("first-light")
        await sysdump(lab, target / "large-layout.tar.gz")
        for stem in ("ovnnb_db", "ovnsb_db"):
            control = lab.directory / "central" / "run" / f"{stem}.ctl"
            await lab.central_exec("ovs-appctl", "-t", str(control), "ovsdb-server/compact")
            shutil.copy(lab.directory / "central" / "etc" / f"{stem}.db", target / f"raft-{stem}.db")


async def exported_flows(package: Any, root: Path, target: Path) -> None:
    """Save the files that the agents export while `web` of the flow records' example is kept from `db`."""
    options = {"controller_args": ["--flow-records=all"], "cni_args": [f"--flow-export-dir={target / 'flows'}"]}
    async with package.Lab(f"format{os.getpid()}", nodes=2, **options) as lab:
        await lab.apply(root / "examples" / "flow-records.yaml")
        await lab.kubectl("wait", "--for=condition=Available", "deployment", "--all", "-n", "store", timeout=90)
        await asyncio.sleep(10)  # the agents start to record
        for client in ("web", "api"):
            pod = await lab.kubectl("get", "pod", "-n", "store", "-l", f"app={client}", "-o=jsonpath={..metadata.name}")
            curl = ("curl", "-s", "--noproxy", "*", "-m", "2", "db.store:5432")
            await lab.exec(pod.split()[0], *curl, namespace="store", check=False)
        await asyncio.sleep(40)  # the agents write a period every 30 s


async def dpdk_node(package: Any, root: Path, target: Path) -> None:
    """Save the record and the Open vSwitch database of a DPDK node with one vhost-user port."""
    is_renamed = (root / "lab" / "ovnbridge_lab" / "dpdk.py").exists()  # 0.3.0 has the name with an underscore
    dpdk = importlib.import_module("ovnbridge_lab.dpdk" if is_renamed else "ovnbridge_lab._dpdk")
    name = f"format{os.getpid()}"
    async with (
        package.Lab(name, nodes=2, cni_args=dpdk.agent_flags(name)) as lab,
        dpdk.dpdk_node(lab, "node1", {"pmd-sleep-max": "2000"}),
    ):
        await lab.apply(root / "examples" / "multus-lab-crd.yaml")
        await lab.kubectl("wait", "--for=condition=Established", "crd/network-attachment-definitions.k8s.cni.cncf.io")
        network = dpdk.network("machines", cidrBlock="10.60.0.0/24")
        await lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": network}))
        await dpdk.add_pod(lab, dpdk.pod("guest", "machines", "node1"))
        await lab.kubectl("-n", "machines", "wait", "--for=condition=Ready", "pod/guest", "--timeout=120s", timeout=130)
        (target / "dpdk").mkdir()
        shutil.copy(lab.directory / "node1" / "etc" / "dpdk.json", target / "dpdk")
        shutil.copy(lab.directory / "node1" / "etc" / "conf.db", root / "dpdk-conf.db")
        subprocess.run(["ovsdb-tool", "compact", root / "dpdk-conf.db", target / "dpdk" / "conf.db"], check=True)


async def wait(lab: Any, *words: str) -> None:
    """Run `kubectl wait`."""
    await lab.kubectl("wait", f"--timeout={PATIENCE}s", *words, timeout=PATIENCE + 10)


async def tenants(package: Any, root: Path, target: Path) -> None:
    """Save a sysdump with a shared tenant network, and with two VPCs that have cluster access and share a Service."""
    async with package.Lab(f"format{os.getpid()}", nodes=2, chart_defaults=True, supervisors=False) as lab:
        await lab.kubectl(*GATEWAYS)
        for name in ("network-class", "cluster-access", "tenant-network"):
            await lab.apply(root / "examples" / f"{name}.yaml")
        shared = json.dumps({"spec": {"sharedWith": ["store-reports"]}})
        await lab.kubectl("patch", "-n", "store", "tenantnetwork/main", "--type=merge", "-p", shared)
        await wait(lab, "--for=condition=Ready", "-n", "store", "tenantnetwork/main")
        await lab.apply(root / "examples" / "tenant-network-join.yaml")
        await lab.kubectl("annotate", "-n", "blog", "service/web", "ovnbridge.io/namespaces=shop")
        await lab.kubectl("annotate", "vpc/shop", "ovnbridge.io/imports=blog/web")
        await lab.kubectl("annotate", "namespace/blog", "ovnbridge.io/external-ips=192.0.2.0/28")
        await wait(lab, "--for=condition=ClusterAccess", "vpc/shop", "vpc/blog")
        await lab.wait_pods(timeout=PATIENCE)
        await sysdump(lab, target / "tenants.tar.gz", "--tenancy=strict", "--port-security=true")


async def evpn(package: Any, root: Path, target: Path) -> None:
    """Save a sysdump with a VPC and a segment in an EVPN fabric."""
    async with package.Lab(f"format{os.getpid()}", nodes=2, evpn="leaf") as lab:
        await lab.kubectl(*GATEWAYS)
        await lab.apply(root / "examples" / "evpn-vpc.yaml")
        await wait(lab, "--for=condition=Evpn", "vpc/shop", "subnet/servers")
        await lab.wait_pods(timeout=PATIENCE)
        await sysdump(lab, target / "evpn.tar.gz")


async def messages(package: Any, root: Path, target: Path) -> None:
    """Save a sysdump with the messages about total rates, flow sampling and a floating IP that was just deleted."""
    async with package.Lab(f"format{os.getpid()}", nodes=2, controller_args=["--flow-records=all"]) as lab:
        await lab.apply(root / "examples" / "vpc-nat.yaml")
        await wait(lab, *EXAMPLES["vpc-nat"])
        await lab.kubectl("annotate", "namespace/shop", "ovnbridge.io/total-egress-rate=1")
        await lab.wait_pods(timeout=PATIENCE)
        load = ("ping", "-q", "-s", "1200", "-i", "0.01", "-w", "40", "203.0.113.10")
        sending = asyncio.create_task(lab.exec("web", *load, namespace="shop", check=False, timeout=PATIENCE))
        await lab.kubectl("delete", "ovn-fips/web")
        await sysdump(lab, target / "messages.tar.gz")
        await sending


async def platform(package: Any, root: Path, target: Path) -> None:
    """Save a sysdump with a platform's grant, and with the NodeMessages about endpoints and the databases' clients."""
    async with package.Lab(f"format{os.getpid()}", nodes=2, chart_defaults=True, supervisors=False) as lab:
        for name in ("platform", "platform-team"):
            await lab.apply(root / "examples" / f"{name}.yaml")
        await wait(lab, "--for=condition=PlatformAccess", "-n", "orders", "tenantnetwork/main")
        grants = ("ovnbridge.io/allow-databases=true", "ovnbridge.io/external-ips=203.0.113.10")
        await lab.kubectl("annotate", "namespace/monitoring", *grants)
        await lab.kubectl("label", "-n", "orders", "pod/web", "app=web")
        await lab.apply(SERVICES)
        await lab.kubectl("annotate", "-n", "orders", "service/peers", "ovnbridge.io/namespaces=ingress")
        await lab.wait_pods(timeout=PATIENCE)
        await sysdump(lab, target / "platform.tar.gz", "--tenancy=strict", "--port-security=true")


async def certificates(lab: Any, target: Path) -> None:
    """Let the release make its CAs and the databases' certificate, and save the Secrets."""
    from ovnbridge.ovsdb.transport import TlsFiles
    from ovnbridge.pki.databases import DatabaseCertificates
    from ovnbridge.pki.serving import SECRET

    os.environ["ENABLE_SSL"] = "true"
    connection = await lab.connection()
    files = TlsFiles(*(str(target.parent / "tls" / name) for name in ("key", "cert", "cacert")))
    await DatabaseCertificates(connection, "kube-system", files).ensure()
    await connection.close()
    (target / "secrets.json").write_text(json.dumps(await lab.items(SECRET, "kube-system")))


async def series(lab: Any, machine: str, port: int) -> set[str]:
    """Return `name label label…` for each series of a role's /metrics."""
    fetch = f"import urllib.request as u; print(u.urlopen('http://127.0.0.1:{port}/metrics').read().decode())"
    page = (await lab.node_exec(machine, sys.executable, "-c", fetch)).stdout
    lines = [line for line in page.splitlines() if line[:1].isalpha()]
    return {" ".join((re.split("[{ ]", line)[0], *sorted(re.findall(r'[{,](\w+)="', line)))) for line in lines}


async def run(root: Path, target: Path) -> None:
    """Fill `target`. The release's own packages are on the import path."""
    second_format = (root / "lab").is_dir()
    resources = importlib.import_module("ovnbridge.model.resource")
    package = importlib.import_module("ovnbridge_lab" if second_format else "ovnbridge.lab")
    assert Path(resources.__file__ or "").is_relative_to(root)
    async with package.Lab(f"format{os.getpid()}", nodes=2) as lab:
        await lab.apply(root / "examples" / "first-light.yaml")
        await lab.apply(EXTRA)
        await lab.wait_pods("first-light")
        await asyncio.sleep(5)  # statuses are written last
        (target / "objects").mkdir()
        by_kind = {one.kind: one for one in vars(resources).values() if isinstance(one, resources.Resource)}
        for kind in KINDS:
            resource = by_kind[kind]
            head = {"apiVersion": f"{resource.group}/{resource.version}".lstrip("/"), "kind": kind}
            listed = {"apiVersion": "v1", "kind": "List", "items": [head | one for one in await lab.items(resource)]}
            (target / "objects" / f"{resource.plural}.json").write_text(json.dumps(listed))
        for file in lab.directory.glob("*/etc/*.db"):
            copy = root / f"{file.parts[-3]}-{file.name}"
            shutil.copy(file, copy)
            # Compaction drops the comments of transactions, which name programs by their path on this host.
            subprocess.run(["ovsdb-tool", "compact", copy, target / copy.name], check=True)
        found = await series(lab, "central", 10660) | await series(lab, "node1", 10665)
        (target / "metrics.txt").write_text("".join(f"{line}\n" for line in sorted(found)))
        if second_format:
            await sysdump(lab, target / "sysdump.tar.gz")
            await certificates(lab, target)
    if (root / "examples" / "vpc-nat.yaml").exists():
        for name in EXAMPLES:
            await example(package, root, name, target)
        await large_layout(package, root, target)
    if (root / "docs" / "guide" / "dpdk.md").exists():
        await exported_flows(package, root, target)
        await dpdk_node(package, root, target)
    if (root / "examples" / "tenant-network.yaml").exists():
        await tenants(package, root, target)
        await evpn(package, root, target)
        await messages(package, root, target)
        await migrations(root, target / "migrations")
    if (root / "examples" / "platform.yaml").exists():
        await platform(package, root, target)


def record(commit: str) -> None:
    """Run this file with the commit's source on the import path, and pack the result."""
    with checkout(commit) as (root, environment):
        subprocess.run(["make", "--silent", "-C", root / "cni-shim", "OUT=../build/cni-shim"], check=True)
        target = root / "sample"
        target.mkdir()
        command: list[str | Path] = [sys.executable, Path(__file__).resolve(), root, target]
        subprocess.run(command, cwd=root, env=environment, check=True)
        for lock in target.rglob(".*~lock~"):
            lock.unlink()
        with tarfile.open(DATA / f"stored-{commit}.tar.xz", "w:xz") as archive:
            archive.add(target, ".")


if __name__ == "__main__":
    match sys.argv[1:]:
        case [commit] if not commit.startswith("-"):
            record(commit)
        case [root, target]:
            asyncio.run(run(Path(root), Path(target)))
        case _:
            sys.exit(__doc__)
