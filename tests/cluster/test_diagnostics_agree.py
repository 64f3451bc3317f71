"""In generated clusters, `policy check` and `trace` give the verdict that real packets get.

Pods stay. Each seed draws other Services, NetworkPolicies, security group rules, subnet ACLs and policy routes. Every
server answers with its pod's name, so the test also compares who gets a connection.
`DIAGNOSTICS_SEEDS=7,8` runs other seeds.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import os
import random
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import pytest_asyncio
from cluster_harness import grant, settle
from ovnbridge_lab import Lab

from ovnbridge.model.cluster_access import EXPORTED_TO
from tests.support import commands
from tests.support.labs import chart_lab
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(900)]

Json = dict[str, Any]
SEEDS = [int(seed) for seed in os.environ.get("DIAGNOSTICS_SEEDS", "1,2,3").split(",")]
QUESTIONS = 160
INTERNET = "203.0.113.10"
NODES = {"node1": "172.30.0.101", "node2": "172.30.0.102"}
PODS = {
    "default/a": ("node1", "10.16.0.11", ""),
    "default/b": ("node2", "10.16.0.12", ""),
    "default/c": ("node2", "10.16.0.13", ""),
    "default/guarded": ("node1", "10.16.0.14", ""),
    "inner/a": ("node1", "10.70.0.11", ""),
    "inner/b": ("node2", "10.70.0.12", ""),
    "flat/a": ("node1", "172.31.0.111", ""),
    "flat/b": ("node2", "172.31.0.112", ""),
    **{
        f"{vpc}/{name}": place
        for vpc in ("blue", "green")
        for name, place in (
            ("a", ("node1", "192.0.2.11,fd00:2::11", f"{vpc}-near")),
            ("b", ("node2", "192.0.2.12,fd00:2::12", f"{vpc}-near")),
            ("c", ("node2", "192.0.2.75,fd00:3::75", f"{vpc}-far")),
        )
    },
}
"""Node, addresses and subnet of each pod. The two VPCs have the same addresses."""
TENANT_PODS = {f"{space}/{name}": node for space in ("store", "mart") for name, node in zip("ab", NODES)}
"""The pods of two TenantNetworks. `store` has an egress address of its own, and `mart` leaves through its nodes."""
HOST_POD = "default/host"
BLOCKS = ("172.30.0.0/24", "172.30.0.102/32", "100.64.0.0/16", "10.16.0.0/16", "10.70.0.0/24", "172.31.0.0/24")
PROBE = """
import asyncio, json, sys
async def ask(host, protocol, port):
    async with room:
        if protocol == "icmp":
            ping = await asyncio.create_subprocess_exec("ping", "-c2", "-i0.3", "-W2", host, stdout=-3, stderr=-3)
            return "" if await ping.wait() else "somebody"
        try:
            reader, writer = await asyncio.wait_for(asyncio.open_connection(host, port), 2.5)
            writer.write(b"GET / HTTP/1.0\\r\\n\\r\\n")
            said = await asyncio.wait_for(reader.read(), 5)
            writer.close()
            return said.decode().partition("\\r\\n\\r\\n")[2]
        except (OSError, asyncio.TimeoutError):
            return ""
async def main():
    global room
    room = asyncio.Semaphore(40)
    asked = (asyncio.gather(*(ask(*what) for _ in range(times))) for *what, times in json.loads(sys.argv[1]))
    print(json.dumps(await asyncio.gather(*asked)))
asyncio.run(main())
"""


class Question(NamedTuple):
    source: str
    target: str
    protocol: str
    port: int


def made(kind: str, key: str, spec: Json, **meta: Any) -> Json:
    group = {"NetworkPolicy": "networking.k8s.io/v1", "Pod": "v1", "Service": "v1"}.get(kind, "kubeovn.io/v1")
    namespace, _, name = key.rpartition("/")
    place = {"namespace": namespace} if namespace else {}
    return {"apiVersion": group, "kind": kind, "metadata": {"name": name, **place, **meta}, "spec": spec}


def listed(objects: list[Json]) -> str:
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})


def networks(draw: random.Random, *, u2o: bool, plain: bool = False) -> Iterator[Json]:
    """VPCs and subnets; unless `plain`, with rules that drop in one direction or both."""

    def some(*choices: Any) -> Any:
        return choices[0] if plain else draw.choice(choices)

    def acls(*blocks: str) -> list[Json]:
        match = f"ip4.{draw.choice(('src', 'dst'))} == {draw.choice(blocks)}"
        direction = draw.choice(("from-lport", "to-lport"))
        return some([], [{"direction": direction, "priority": 1500, "action": "drop", "match": match}])  # type: ignore[no-any-return]

    for vpc in ("blue", "green"):
        matches = ("ip4.src == 192.0.2.0/26", "ip4.dst == 192.0.2.12", "ip6.src == fd00:3::/64", "ip4 && tcp")
        routes = some([], *([{"priority": 32000, "action": "drop", "match": match}] for match in matches))
        yield made("Vpc", vpc, {"namespaces": [vpc], "policyRoutes": routes})
        for name, cidr in (("near", "192.0.2.0/26,fd00:2::/64"), ("far", "192.0.2.64/26,fd00:3::/64")):
            rules = acls("192.0.2.11", "192.0.2.75")
            yield made("Subnet", f"{vpc}-{name}", {"vpc": vpc, "cidrBlock": cidr, "namespaces": [vpc], "acls": rules})
    inner = {"cidrBlock": "10.70.0.0/24", "namespaces": ["inner"], "natOutgoing": True, "enableLb": some(True, False)}
    closed = {"private": some(False, False, True), "allowSubnets": some([], ["10.16.0.0/16"])}
    yield made("Subnet", "inner", {**inner, **closed, "acls": acls("10.16.0.12", "10.70.0.11")})
    flat = {"cidrBlock": "172.31.0.0/24", "gateway": "172.31.0.1", "vlan": "untagged", "namespaces": ["flat"]}
    yield made("Subnet", "flat", {**flat, "excludeIps": ["172.31.0.1..172.31.0.99"], "u2oInterconnection": u2o})

    def rule() -> Json:
        remote = {"remoteType": "address", "remoteAddress": draw.choice((*BLOCKS, "0.0.0.0/0"))}
        return {"ipVersion": "ipv4", "protocol": "all", "priority": 1, "policy": "allow", **remote}

    rules = {"ingressRules": [rule()], "egressRules": [rule()]}
    yield made("SecurityGroup", "guard", rules, annotations={"ovnbridge.io/namespaces": "default"})


def pods() -> Iterator[Json]:
    for key, (node, addresses, subnet) in PODS.items():
        notes = {"ovn.kubernetes.io/ip_address": addresses}
        notes |= {"ovn.kubernetes.io/logical_switch": subnet} if subnet else {}
        notes |= {"ovn.kubernetes.io/security_groups": "guard"} if key == "default/guarded" else {}
        container = {"name": "c", "image": "example/web:1", "ports": [{"containerPort": 8080}]}
        labels = {"name": key.partition("/")[2], "all": "pods"}
        yield made("Pod", key, {"nodeName": node, "containers": [container]}, labels=labels, annotations=notes)
    container = {"name": "c", "image": "example/web:1", "ports": [{"containerPort": 8080}]}
    spec = {"nodeName": "node1", "hostNetwork": True, "containers": [container]}
    yield made("Pod", HOST_POD, spec, labels={"name": "host"})


def services(draw: random.Random, seed: int) -> Iterator[Json]:
    for number, namespace in enumerate(("default", "default", "default", "inner", "blue", "green")):
        selector = draw.choice(({"name": "a"}, {"name": "b"}, {"all": "pods"}, {"name": "host"}))
        port = {"port": 80, "targetPort": 8080}
        spec: Json = {"clusterIP": f"10.96.{seed % 200 + 1}.{number + 1}", "selector": selector, "ports": [port]}
        if namespace in ("default", "inner"):
            port["nodePort"] = 30000 + seed % 200 * 10 + number
            spec["type"] = "NodePort"
            spec["externalIPs"] = draw.choice(([], [f"198.18.{seed % 200}.{number + 1}"]))
            spec["externalTrafficPolicy"] = draw.choice(("Cluster", "Local"))
            spec["internalTrafficPolicy"] = draw.choice(("Cluster", "Cluster", "Local"))
        yield made("Service", f"{namespace}/s{number}", spec, labels={"generated": "yes"})


def policies(draw: random.Random) -> Iterator[Json]:
    def peer() -> Json:
        name = {"matchLabels": {"name": draw.choice("abc")}}
        block = {"ipBlock": {"cidr": draw.choice(BLOCKS)}}
        return draw.choice(({"podSelector": name}, {"podSelector": name, "namespaceSelector": {}}, block, block))

    for number, namespace in enumerate(("default", "default", "inner", "flat", draw.choice(("blue", "green")))):
        way = draw.choice(("Ingress", "Ingress", "Egress"))
        ports = draw.choice(({}, {"ports": [{"port": 8080}]}))
        rules = [{"from" if way == "Ingress" else "to": [peer()], **ports} for _ in range(draw.randrange(3))]
        spec = {"podSelector": {"matchLabels": {"name": draw.choice("ab")}}, "policyTypes": [way], way.lower(): rules}
        yield made("NetworkPolicy", f"{namespace}/p{number}", spec, labels={"generated": "yes"})


def questions(draw: random.Random, served: list[Json], outside: str) -> list[Question]:
    """Connections whose target is in the cluster, so that the packets' verdict does not depend on the lab's wires."""
    addresses = {host for _, hosts, _ in PODS.values() for host in hosts.split(",")}
    tenants = sorted(host for host in addresses if host.startswith(("192.0.2.", "fd00:")))
    others = sorted(addresses - {*tenants})
    virtual = [(service["spec"]["clusterIP"], "tcp", 80) for service in served]
    outer = [(host, "tcp", 80) for service in served for host in service["spec"].get("externalIPs", ())]
    ports = [port for service in served if (port := service["spec"]["ports"][0].get("nodePort"))]
    at_nodes = [(host, "tcp", port) for host in NODES.values() for port in ports]

    def direct(hosts: list[str]) -> list[tuple[str, str, int]]:
        return [(host, *port) for host in hosts for port in (("tcp", 8080), ("icmp", 0))]

    nodes = [(NODES["node1"], "tcp", 8080), (NODES["node2"], "icmp", 0)]
    found = [Question(outside, *target) for target in at_nodes]
    for source in (*PODS, HOST_POD, "node//node2"):
        tenant = source.startswith(("blue/", "green/"))
        targets = [*direct(tenants), (others[0], "icmp", 0)] if tenant else [*direct(others), *nodes]
        targets += [] if tenant else at_nodes + outer
        found += [Question(source, *target) for target in (*targets, *virtual)]
    return draw.sample(found, QUESTIONS)


@pytest.fixture(scope="module", params=[False, True], ids=["physical gateway", "u2oInterconnection, large layout"])
def u2o(request: pytest.FixtureRequest) -> bool:
    return bool(request.param)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab(u2o: bool) -> AsyncIterator[Lab]:
    async with chart_lab(nodes=2, controller_args=[] if u2o else ["--nb-layout=standard"]) as lab:
        names = ("inner", "flat", "blue", "green")
        spaces = [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}} for name in names]
        await lab.apply(listed(spaces))
        for name in ("default", "inner"):
            await grant(lab, name, external_ips="198.18.0.0/16")
        wire = [made("ProviderNetwork", "net1", {"defaultInterface": "eth1"})]
        wire.append(made("Vlan", "untagged", {"id": 0, "provider": "net1"}))
        await lab.apply(listed([*wire, *networks(random.Random(0), u2o=u2o, plain=True)]))
        await settled(lab)
        await lab.apply(listed([*pods()]))
        await lab.wait_pods(timeout=180)
        yield lab


@pytest_asyncio.fixture(loop_scope="module")
async def restored(lab: Lab, u2o: bool) -> AsyncIterator[None]:
    """Removes the Services, policies and rules that a test generated."""
    yield
    await lab.kubectl("delete", "service,networkpolicy", "--all-namespaces", "-l", "generated=yes")
    await lab.apply(listed([*networks(random.Random(0), u2o=u2o, plain=True)]))
    await settled(lab)


async def settled(lab: Lab) -> None:
    async def planned() -> bool:
        return not json.loads((await commands.command(lab, "plan", "--output=json")).stdout)["operations"]

    await until(planned, timeout=120, what="an empty plan")
    await lab.nbctl("--wait=hv", "sync")


async def packets(lab: Lab, asked: list[Question], outside: str) -> dict[Question, list[str]]:
    """For each connection, the answers of its attempts; "" where there was none."""

    async def of(source: str) -> dict[Question, list[str]]:
        mine = [one for one in asked if one.source == source]
        work = [[*one[1:], 1 if one.port in (0, 8080) else 8] for one in mine]
        command = (sys.executable, "-c", PROBE, json.dumps(work))
        if source in PODS or source in TENANT_PODS:
            namespace, _, name = source.partition("/")
            done = await lab.exec(name, *command, namespace=namespace, timeout=120)
        else:
            machine = {outside: "outside", HOST_POD: "node1"}.get(source, source.removeprefix("node//"))
            done = await lab.node_exec(machine, *command, timeout=120)
        return dict(zip(mine, json.loads(done.stdout), strict=True))

    sources, found = sorted({one.source for one in asked}), {}
    for start in range(0, len(sources), 4):
        for part in await asyncio.gather(*map(of, sources[start : start + 4])):
            found |= part
    return found


async def verdicts(lab: Lab, asked: list[Question]) -> dict[Question, Json]:
    script = str(Path(__file__).with_name("verdicts.py"))
    done = await commands.python(lab, script, json.dumps(asked), timeout=600)
    assert not done.returncode, done.stderr
    return dict(zip(asked, json.loads(done.stdout), strict=True))


def is_leak(answers: list[str], verdict: Json) -> bool:
    """Whether a packet got through although no path delivers it. Another attempt cannot make up for that."""
    return any(answers) and not any(path["verdict"] == "delivered" for path in verdict["paths"])


def agrees(question: Question, answers: list[str], output: Json) -> bool:
    """Whether all, some or none of the attempts succeed as the paths predict, and only pods on the paths reply."""
    arriving = [path for path in output["paths"] if path["verdict"] == "delivered"]
    if (output["status"] == 0, bool(arriving)) != (all(answers), any(answers)):
        return False
    receivers = {path["receiver"].replace("node node1", f"pod {HOST_POD}") for path in arriving}
    return (
        question.protocol == "icmp"
        or question.target == INTERNET
        or all("pod {1}/{0}".format(*text.split()) in receivers for text in answers if text)
    )


@pytest.mark.parametrize(
    ("line", "begins"),
    [
        ("trace blue/a 192.0.2.12 icmp", "DELIVERED to pod blue/b"),
        ("trace green/a 192.0.2.12 icmp", "DELIVERED to pod green/b"),
        ("policy check blue/a green/b 8080", "denied"),
        ("trace flat/a 172.31.0.1 icmp", "DELIVERED to the physical network"),
        (f"trace {HOST_POD} default/b tcp 8080", "DELIVERED to pod default/b"),
        ("trace node//node1 10.96.0.1 tcp 443", "DELIVERED"),
        ("trace default/a 10.16.0.1 arp request", "DELIVERED"),
        ("trace default/a 10.16.0.12 02:00:00:00:00:99 --ovn-trace arp reply", "DROPPED"),
    ],
)
async def test_command_lines_without_policies(lab: Lab, line: str, begins: str) -> None:
    done = await commands.command(lab, *line.split())
    assert (done.returncode, done.stdout[: len(begins)]) == (0 if "DELIVERED" in begins else 2, begins), done.stderr


@pytest.mark.parametrize("line", ["default/a 10.16.0.12 udp 53", "blue/a fd00:2::12", "node//node1 100.64.0.1 arp"])
async def test_open_vswitch_forwards_the_flow_that_trace_gives(lab: Lab, line: str) -> None:
    done = await commands.command(lab, "trace", *line.split(), "--openflow", "--output=json")
    given = json.loads(done.stdout)["openflow"]
    interface = ("find", "interface", f'external_ids:iface-id="{given["port"]}"')
    number = (await lab.vsctl(given["node"], "--bare", "--columns=ofport", *interface)).strip()
    output = await lab.appctl(
        given["node"], "ovs-vswitchd", "ofproto/trace", "br-int", f"in_port={number},{given['flow']}"
    )
    assert output.rpartition("Datapath actions: ")[2].strip() not in ("drop", output.strip()), output


@pytest.mark.usefixtures("restored")
@pytest.mark.parametrize("seed", SEEDS)
async def test_verdicts_are_those_of_packets(lab: Lab, u2o: bool, seed: int) -> None:
    draw, outside = random.Random(2 * seed + u2o), lab.options.outside_addresses[0]
    served = [*services(draw, seed)]
    objects = [*networks(draw, u2o=u2o), *served, *policies(draw)]
    await lab.apply(listed(objects))
    await assert_agreement(lab, questions(draw, served, outside), objects)


async def assert_agreement(lab: Lab, asked: list[Question], objects: list[Json]) -> None:
    outside = lab.options.outside_addresses[0]
    wrong, seen = asked, {}
    await settle(lab)
    for _ in range(3):  # a packet may be lost, and attempts may miss a backend
        await settled(lab)
        output, answers = await verdicts(lab, wrong), await packets(lab, wrong, outside)
        seen |= answers
        wrong = [one for one in wrong if not all(agrees(one, answers[one], tool) for tool in output[one].values())]
        has_leak = any(is_leak(answers[question], tool) for question in wrong for tool in output[question].values())
        if has_leak or not wrong:
            break
    lines = [
        f"{' '.join(map(str, one))}: {sum(map(bool, answers[one]))} of {len(answers[one])} answered; {name} says "
        + "; ".join(f"{path['verdict']} {path['text']} {path['because']}" for path in tool["paths"])
        for one in wrong
        for name, tool in output[one].items()
        if not agrees(one, answers[one], tool)
    ]
    assert not lines, "\n".join([*lines, *(json.dumps({one["metadata"]["name"]: one["spec"]}) for one in objects)])
    answered = sum(map(all, seen.values()))
    assert len(asked) / 5 < answered < len(asked) * 4 / 5, "the cluster should allow some connections and deny others"


def tenant_objects() -> Iterator[Json]:
    container = {"name": "c", "image": "example/web:1", "ports": [{"containerPort": 8080}]}
    for key, node in {**TENANT_PODS, "default/a": "node1", "default/b": "node2"}.items():
        yield made("Pod", key, {"nodeName": node, "containers": [container]}, labels={"name": key[-1]})
    for number, (space, policy) in enumerate(itertools.product(("store", "mart", "default"), ("Cluster", "Local")), 1):
        ports = [{"port": 80, "targetPort": 8080, "nodePort": 30900 + number}]
        spec = {"type": "NodePort", "clusterIP": f"10.96.9.{number}", "selector": {"name": "b"}, "ports": ports}
        exported = {EXPORTED_TO: "mart,default" if policy == "Cluster" else "another"}
        yield made(
            "Service", f"{space}/{policy.lower()}", spec | {"externalTrafficPolicy": policy}, annotations=exported
        )


def tenant_network(space: str, **spec: Any) -> Json:
    spec = {"className": "standard", "subnets": [{"name": "apps", "primary": True}], **spec}
    return made("TenantNetwork", f"{space}/main", spec) | {"apiVersion": "ovnbridge.io/v1alpha1"}


async def test_verdicts_for_tenant_networks_with_cluster_access_and_nat() -> None:
    async with chart_lab(nodes=2) as lab:
        await lab.kubectl("label", "node", "node1", "ovn.kubernetes.io/external-gw=true")
        await lab.apply(Path("examples/network-class.yaml").read_text().replace("store-reports", "mart"))
        imports = ["store/cluster", "store/local", "default/cluster"]
        ordered = [tenant_network("store", egress="Dedicated"), tenant_network("mart", egress="Node", imports=imports)]
        await lab.apply(listed(ordered))
        await lab.kubectl("wait", "--for=condition=Ready", "tenantnetworks", "--all", "-A", "--timeout=120s")
        objects = list(tenant_objects())
        await lab.apply(listed(objects))
        running = await lab.wait_pods(timeout=180)
        forwarded = {"ovnEip": "ports", "ipName": "a.store", "externalPort": "80", "internalPort": "8080"}
        rules = [
            made("OvnEip", "floating", {"externalSubnet": "external", "v4Ip": "172.31.0.201"}),
            made("OvnEip", "ports", {"externalSubnet": "external", "v4Ip": "172.31.0.202"}),
            made("OvnFip", "floating", {"ovnEip": "floating", "ipName": "b.store"}),
            made("OvnDnatRule", "ports", forwarded),
        ]
        await lab.apply(listed(rules))
        published = [(host, 30900 + number) for host in NODES.values() for number in range(1, 7)]
        eips = [("172.31.0.201", 8080), ("172.31.0.202", 80)]
        inner = [(f"10.96.9.{number}", 80) for number in range(1, 7)]
        pods_by_space = {one["metadata"]["namespace"]: one["status"]["podIP"] for one in running}
        targets = {
            lab.options.outside_addresses[0]: [*published, *eips],
            "node//node1": [*published, *inner],
            "default/a": [*published, *inner, *eips],
            "mart/a": [*published, *inner, *eips, (INTERNET, 80), (pods_by_space["default"], 8080)],
            **{f"store/{name}": [*inner, *eips, (INTERNET, 80), (pods_by_space["store"], 8080)] for name in "ab"},
        }
        asked = [Question(source, host, "tcp", port) for source, ends in targets.items() for host, port in ends]
        await assert_agreement(lab, asked, objects)
