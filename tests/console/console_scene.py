"""Two tenants with one policy each, and flows between them, for the tests of the console's server."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

import yaml

from ovnbridge.console.access import Rejected
from ovnbridge.console.viewer import Viewer
from ovnbridge.kube.connection import ApiError
from ovnbridge.model.flows.flow import Endpoint, Flow, Policy
from ovnbridge.operations.flows.flow import EVERY_FLOW, FlowPage, NodeRecords
from tests.support.manifests import custom_resource

SECRET = "hush"
"""Every name that belongs to the other tenant or to the operator contains this word."""
ADDRESSES = {
    "shop/web": "10.16.0.11",
    "shop/api": "10.16.0.12",
    "shop/db": "10.16.0.13",
    "hush/hush-client": "10.99.0.11",
    "hush/hush-vault": "10.99.0.12",
}
START = datetime(2026, 1, 1, tzinfo=UTC)


def pod(key: str, port: int) -> dict:
    namespace, name = key.split("/")
    metadata = {
        "name": name,
        "namespace": namespace,
        "labels": {"app": name},
        "annotations": {"ovn.kubernetes.io/ip_address": ADDRESSES[key]},
    }
    container = {"name": "main", "image": "example/main", "ports": [{"containerPort": port}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container]}}


def policy(key: str, app: str, *sources: str) -> dict:
    """A NetworkPolicy that admits only the pods with these `app` labels to the pod `app`."""
    namespace, name = key.split("/")
    ingress = [{"from": [{"podSelector": {"matchLabels": {"app": source}}}]} for source in sources]
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"podSelector": {"matchLabels": {"app": app}}, "policyTypes": ["Ingress"], "ingress": ingress},
    }


def manifests() -> str:
    def peering(other: str, address: str) -> list[dict]:
        return [{"remoteVpc": other, "localConnectIP": address}]

    return yaml.safe_dump_all(
        [
            custom_resource("Subnet", "hush-net", cidrBlock="10.99.0.0/24", namespaces=["hush"]),
            custom_resource("Subnet", "hush-broken", cidrBlock="10.99.0.0/33"),
            custom_resource("Vpc", "hush-a", vpcPeerings=peering("hush-b", "169.254.0.1/30")),
            custom_resource("Vpc", "hush-b", vpcPeerings=peering("hush-a", "169.254.0.2/30")),
            *(pod(key, 5432 if key == "shop/db" else 8080) for key in ADDRESSES),
            policy("shop/only-api", "db", "api"),
            policy("hush/hush-lock", "hush-vault", "hush-client"),
        ]
    )


def end(key: str, port: int) -> Endpoint:
    namespace, name = key.split("/")
    return Endpoint(
        address=ADDRESSES[key],
        port=port,
        namespace=namespace,
        pod=name,
        workload_kind="Pod",
        workload=name,
        subnet="hush-net" if namespace == SECRET else "ovn-default",
        labels={"app": name},
    )


def flow(source: str, target: str, verdict: str, by: str = "", *, direction: str = "ingress", second: int = 0) -> Flow:
    namespace, _, name = by.partition("/")
    return Flow(
        time=START + timedelta(seconds=second),
        node="hush-node",
        vpc="ovn-cluster",
        source=end(source, 40000 + second),
        destination=end(target, 5432 if target == "shop/db" else 8080),
        protocol="tcp",
        direction=direction,
        verdict=verdict,
        packets=1,
        policies=(Policy(kind="NetworkPolicy", namespace=namespace, name=name),) if by else (),
        explanation=f"decided by {by}" if by else "no policy applies",
    )


FLOWS = (
    flow("shop/web", "shop/api", "allowed"),
    flow("shop/api", "shop/db", "allowed", "shop/only-api"),
    flow("shop/web", "shop/db", "allowed", direction="egress"),
    flow("shop/web", "shop/db", "dropped", "shop/only-api"),
    flow("shop/web", "shop/db", "dropped", "shop/only-api", second=1),
    flow("shop/web", "hush/hush-vault", "dropped", "hush/hush-lock", second=2),
    flow("hush/hush-client", "shop/db", "dropped", "shop/only-api", second=3),
    flow("hush/hush-client", "hush/hush-vault", "allowed", "hush/hush-lock", second=4),
)


class Recorded:
    """A FlowReader of fixed flows."""

    def __init__(self, flows=FLOWS):
        self.flows = list(flows)

    async def read(self, after=0, wanted=EVERY_FLOW, limit=1000):
        nodes = (NodeRecords(node="hush-node", state="unreachable", reason="hush-node does not answer"),)
        return FlowPage(flows=tuple(self.flows[after:]), cursor=len(self.flows), nodes=nodes)


class Tokens:
    """An Access that knows an operator and the tenant of the namespace `shop`."""

    hint = ""

    async def viewer(self, token):
        if token not in ("operator", "tenant"):
            raise Rejected(401, "unknown token")
        return Viewer(token, frozenset({"shop"}) if token == "tenant" else None)


class Reviews:
    """An API server's reviews. `grants` has the namespaces of each valid token, with "" for the whole cluster."""

    def __init__(self, **grants):
        self.grants = grants
        self.reachable = True

    async def create(self, resource, namespace, body):
        if not self.reachable:
            raise ApiError(0, "Unreachable", "no reply")
        spec = body["spec"]
        if resource.kind == "TokenReview":
            return {"status": {"authenticated": spec["token"] in self.grants, "user": {"username": spec["token"]}}}
        asked = spec["resourceAttributes"]
        is_flows = (asked["verb"], asked["resource"], asked["group"]) == ("get", "flows", "ovnbridge.io")
        return {"status": {"allowed": is_flows and asked["namespace"] in self.grants[spec["user"]]}}

    async def request(self, method, path):
        return json.dumps({"items": [{"metadata": {"name": name}} for name in ("shop", SECRET)]})
