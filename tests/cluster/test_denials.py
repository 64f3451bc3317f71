"""Each kind of object that denies traffic lets replies pass and stops open connections, in a VPC without Services."""

from __future__ import annotations

import asyncio
import contextlib
import json

import pytest
import pytest_asyncio

from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource
from tests.support.traffic import (
    DUAL_STACK,
    PATIENCE,
    SCALED_PATIENCE,
    ask,
    expect,
    namespace,
    open_connection,
    server,
    wait_for_rows,
)

pytestmark = pytest.mark.asyncio(loop_scope="module")

GUARDED = ("10.44.0.10", "fd00:10:44::10")
PEER = ("10.44.0.20", "fd00:10:44::20")
SELECTOR = {"matchLabels": {"name": "guarded"}}
SECURITY_GROUPS = "ovn.kubernetes.io/security_groups"
POLICY_GROUP = "policy.networking.k8s.io"


def subnet(**spec):
    cidrs = "10.44.0.0/24,fd00:10:44::/112"
    return custom_resource("Subnet", "own-net", vpc="own", cidrBlock=cidrs, namespaces=["own"], **spec)


def subnet_acl(direction):
    ovn_direction, field = ("to-lport", "dst") if direction == "ingress" else ("from-lport", "src")
    match = f"ip4.{field} == {GUARDED[0]} || ip6.{field} == {GUARDED[1]}"
    return subnet(acls=[{"action": "drop", "direction": ovn_direction, "priority": 1500, "match": match}])


def network_policy(direction):
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": "deny", "namespace": "own"},
        "spec": {"podSelector": SELECTOR, "policyTypes": [direction.capitalize()]},
    }


def cluster_policy(kind, name, direction, **spec):
    rule = {"action": "Deny", "from" if direction == "ingress" else "to": [{"namespaces": {}}]}
    subject = {"pods": {"namespaceSelector": {}, "podSelector": SELECTOR}}
    return {
        "apiVersion": f"{POLICY_GROUP}/v1alpha1",
        "kind": kind,
        "metadata": {"name": name},
        "spec": {"subject": subject, direction: [rule], **spec},
    }


def security_group(direction, tier):
    other_direction = "egress" if direction == "ingress" else "ingress"
    rule = {"policy": "allow", "priority": 1, "protocol": "all", "remoteType": "address"}
    rules = [
        {**rule, "ipVersion": "ipv4", "remoteAddress": "0.0.0.0/0"},
        {**rule, "ipVersion": "ipv6", "remoteAddress": "::/0"},
    ]
    grant = {"ovnbridge.io/namespaces": "own"}
    return custom_resource("SecurityGroup", "deny", grant, tier=tier, **{f"{other_direction}Rules": rules})


DENIALS = {
    "NetworkPolicy": network_policy,
    "subnet ACL": subnet_acl,
    "SecurityGroup": lambda direction: security_group(direction, tier=0),
    "SecurityGroup of tier 1": lambda direction: security_group(direction, tier=1),
    "AdminNetworkPolicy": lambda direction: cluster_policy("AdminNetworkPolicy", "deny", direction, priority=5),
    "BaselineAdminNetworkPolicy": lambda direction: cluster_policy("BaselineAdminNetworkPolicy", "default", direction),
}
"""Objects that deny the pod `guarded` all new connections in one direction."""


def policy_crd(kind):
    plural = kind.lower().removesuffix("y") + "ies"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1alpha1", "served": True, "storage": True, "schema": schema, "subresources": {"status": {}}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{POLICY_GROUP}"},
        "spec": {
            "group": POLICY_GROUP,
            "scope": "Cluster",
            "names": {"kind": kind, "plural": plural},
            "versions": [version],
        },
    }


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with chart_lab(nodes=2, network=DUAL_STACK, controller_args=["--enable-anp"]) as lab:
        await apply(lab, policy_crd("AdminNetworkPolicy"), policy_crd("BaselineAdminNetworkPolicy"))
        await lab.component("controller").restart()  # It looks for new CRDs only now and then.
        await apply(lab, namespace("own"), custom_resource("Vpc", "own", namespaces=["own"]), subnet())
        await apply(lab, server("own/guarded", "node1", "", GUARDED), server("own/peer", "node2", "", PEER))
        await lab.wait_pods("own", PATIENCE)
        yield lab


@contextlib.asynccontextmanager
async def in_force(lab, denial):
    await apply(lab, denial)
    is_group = denial["kind"] == "SecurityGroup"
    try:
        if is_group:
            await lab.kubectl("annotate", "-n", "own", "pod", "guarded", f"{SECURITY_GROUPS}=deny")
            await wait_for_rows(lab, "Port_Group", "name=ovn.sg.deny", "ports!=[]")
        await wait_for_rows(lab, "ACL", "action=drop")
        yield
    finally:
        if is_group:
            await lab.kubectl("annotate", "-n", "own", "pod", "guarded", f"{SECURITY_GROUPS}-")
        if denial["kind"] == "Subnet":
            await apply(lab, subnet())
        else:
            await lab.kubectl("delete", "-f", "-", input=json.dumps(denial))
        await wait_for_rows(lab, "ACL", present=False)


@pytest.mark.packets("admin-policies")
@pytest.mark.parametrize("direction", ["ingress", "egress"])
@pytest.mark.parametrize("kind", DENIALS)
async def test_a_denial_stops_open_connections_and_lets_replies_pass(lab, kind, direction):
    inward, outward = ("peer", "guarded"), ("guarded", "peer")
    denied, allowed = (inward, outward) if direction == "ingress" else (outward, inward)
    addresses = {"guarded": GUARDED, "peer": PEER}

    async with contextlib.AsyncExitStack() as stack:

        async def connect(client, target):
            connections = [open_connection(lab, f"own/{client}", host) for host in addresses[target]]
            return [await stack.enter_async_context(connection) for connection in connections]

        denied_connections = await connect(*denied)
        allowed_connections = await connect(*allowed)
        async with in_force(lab, DENIALS[kind](direction)):
            client, target = allowed
            for source, host in zip(addresses[client], addresses[target]):
                await expect(lab, f"own/{client}", host, [target, source])
            assert await all_of(round_trip(SCALED_PATIENCE) for round_trip in allowed_connections) == [True, True]
            if direction == "ingress":  # The router builds this reply itself.
                for gateway in ("10.44.0.1", "fd00:10:44::1"):
                    await lab.exec("guarded", "ping", "-c1", "-w10", gateway, namespace="own")

            # TCP retransmits within this time. The first packet marks a connection as blocked.
            client, target = denied
            new_connections = [ask(lab, f"own/{client}", host) for host in addresses[target]]
            open_connections = [round_trip() for round_trip in denied_connections]
            assert await all_of([*new_connections, *open_connections]) == [[], [], False, False]
        assert await all_of(round_trip(SCALED_PATIENCE) for round_trip in denied_connections) == [True, True]


async def all_of(awaitables):
    return await asyncio.gather(*awaitables)
