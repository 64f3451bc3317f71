"""A dual-stack lab with NAT in OVN, and edits of it that a test's end reverts.

Two VPCs with one CIDR leave through the subnet `external`. node1 and node2 are the gateway nodes.
"""

from __future__ import annotations

import contextlib
import json

from ovnbridge_lab import Lab

from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource
from tests.support.traffic import DUAL_STACK, PATIENCE, SCALED_PATIENCE, namespace, server
from tests.support.waiting import until

OUTSIDE = ("203.0.113.10", "2001:db8:113::10")
INSIDE = ("10.70.0.0/24", "fd00:10:70::/112")
GATEWAY_LABEL = "ovn.kubernetes.io/external-gw"
_RULES = "ovn-fips,ovn-snat-rules,ovn-dnat-rules"


def public(number):
    return f"172.31.0.{number}", f"fd00:172:31::{number}"


def private(number):
    return f"10.70.0.{number}", f"fd00:10:70::{number}"


def eip(name, number, **spec):
    return custom_resource("OvnEip", name, v4Ip=public(number)[0], v6Ip=public(number)[1], **spec)


def fip(name, target, **spec):
    return custom_resource("OvnFip", name, **{"ovnEip": name, "ipName": target, **spec})


def dnat(name, port, protocol="tcp", target="db.blue", **spec):
    ports = {"externalPort": str(port), "internalPort": "80", "protocol": protocol}
    return custom_resource("OvnDnatRule", name, **{"ovnEip": "ports", "ipName": target, **ports, **spec})


def vpc(name, annotations=None, **spec):
    return custom_resource("Vpc", name, annotations, enableExternal=True, namespaces=[name], **spec)


def inside(name, **spec):
    return custom_resource("Subnet", f"{name}-net", vpc=name, cidrBlock=",".join(INSIDE), namespaces=[name], **spec)


def external(annotations=None):
    cidrs = "172.31.0.0/24,fd00:172:31::/64"
    return custom_resource("Subnet", "external", annotations, vlan="untagged", cidrBlock=cidrs)


UPLINK = (
    custom_resource("ProviderNetwork", "net1", defaultInterface="eth1"),
    custom_resource("Vlan", "untagged", id=0, provider="net1"),
    external(),
)
BASE = (
    *UPLINK,
    namespace("blue"),
    namespace("red"),
    namespace("plain", {"ovnbridge.io/external-ips": "172.31.0.0/24,fd00:172:31::/64"}),
    eip("blue-external", 8, type="lrp"),
    eip("red-external", 9, type="lrp"),
    vpc("blue"),
    vpc("red"),
    inside("blue"),
    inside("red"),
    server("blue/web", "node3", addresses=private(10)),
    server("blue/db", "node3", addresses=private(11)),
    server("red/twin", "node3", addresses=private(11)),
    server("plain/plain", "node3"),
    eip("blue", 20),
    eip("red", 21),
    eip("web", 22),
    eip("ports", 23),
    custom_resource("OvnSnatRule", "blue", ovnEip="blue", vpcSubnet="blue-net"),
    custom_resource("OvnSnatRule", "red", ovnEip="red", vpcSubnet="red-net"),
    fip("web", "web.blue"),
    dnat("db-tcp", 8080),
    dnat("db-udp", 8080, "udp"),
)


@contextlib.asynccontextmanager
async def started():
    async with chart_lab(nodes=3, network=DUAL_STACK, supervisors=True) as lab:
        await lab.kubectl("label", "node", "node1", "node2", f"{GATEWAY_LABEL}=true")
        await apply_in_order(lab, BASE)
        await settle(lab)
        yield lab


async def apply_in_order(lab, objects):
    """Apply the pods last, once their subnets are ready. The webhook checks a pod's addresses against them."""
    pods = [obj for obj in objects if obj["kind"] == "Pod"]
    if others := [obj for obj in objects if obj["kind"] != "Pod"]:
        await apply(lab, *others)
    if pods:
        await lab.kubectl("wait", "--for=condition=Ready", "subnets", "--all", f"--timeout={SCALED_PATIENCE}s")
        await apply(lab, *pods)
        await lab.wait_pods(timeout=PATIENCE)


async def status(lab, kind, name):
    return json.loads(await lab.kubectl("get", kind, name, "-o", "json")).get("status", {})


async def condition(lab, kind, name, wanted, condition_type="Ready"):
    """Wait until an object's condition has a status and the nodes have its rows. Return the condition."""

    async def current():
        conditions = (await status(lab, kind, name)).get("conditions", ())
        return next((c for c in conditions if (c["type"], c["status"]) == (condition_type, str(wanted))), None)

    reached = await until(current, f"{condition_type} of {kind} {name} is {wanted}", PATIENCE)
    await lab.nbctl("--wait=hv", "sync")
    return reached


async def settle(lab):
    """Wait until all rules are ready and the nodes have their rows. Then forget the MAC addresses of the EIPs."""

    async def ready():
        rules = json.loads(await lab.kubectl("get", _RULES, "-o", "json"))["items"]
        return all(rule.get("status", {}).get("ready") for rule in rules)

    await until(ready, "all NAT rules are ready", PATIENCE)
    await lab.nbctl("--wait=hv", "sync")
    await lab.node_exec("fabric", "ip", "neighbour", "flush", "dev", "external")


def _key(obj):
    return obj["kind"], obj["metadata"].get("namespace"), obj["metadata"]["name"]


class Edits:
    """Applies and deletes objects, and returns the lab to `BASE`."""

    def __init__(self, lab: Lab):
        self._lab = lab
        self._touched = {}

    async def apply(self, *objects):
        self._touched |= {_key(obj): obj for obj in objects}
        await apply_in_order(self._lab, objects)

    async def delete(self, *objects):
        self._touched |= {_key(obj): obj for obj in objects}
        manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
        await self._lab.kubectl("delete", "--ignore-not-found", "-f", "-", input=manifest)

    async def revert(self):
        if not self._touched:
            return
        base = {_key(obj): obj for obj in BASE}
        added = [obj for key, obj in reversed(self._touched.items()) if key not in base]
        edited = [obj for key, obj in base.items() if key in self._touched]
        if added:
            manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": added})
            await self._lab.kubectl("delete", "--ignore-not-found", "--wait=false", "-f", "-", input=manifest)
        if edited:
            await apply_in_order(self._lab, edited)
        if added:
            await self.delete(*added)
        await settle(self._lab)


async def active_node(lab, port):
    """Return the node that has a gateway port, or ""."""
    chassis = await lab.sbctl("--bare", "--columns=chassis", "find", "Port_Binding", f"logical_port=cr-{port}")
    if not chassis.strip():
        return ""
    return (await lab.sbctl("--bare", "--columns=name", "list", "Chassis", chassis.strip())).strip()
