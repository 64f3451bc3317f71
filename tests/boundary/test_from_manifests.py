"""`policy check --from-dir` gives the verdict of a cluster, also across the boundary of a tenant network."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
import yaml

from ovnbridge.cli import main
from tests.support.manifests import pod
from tests.support.scenarios.tenant_networks import network, tenant

EXAMPLES = Path(__file__).parents[2] / "examples"


def shared(name, **spec):
    metadata = {"name": name, "namespace": "data", "annotations": {"ovnbridge.io/namespaces": "shop,lazy"}}
    spec |= {"selector": {"app": name}, "ports": [{"port": 80, "targetPort": "http"}]}
    server = pod(
        f"{name}-0",
        "",
        namespace="data",
        labels={"app": name},
        container={"ports": [{"name": "http", "containerPort": 8080}]},
    )
    return [{"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}, server]


@pytest.fixture(scope="module")
def manifests(tmp_path_factory):
    directory = tmp_path_factory.mktemp("manifests")
    for name in ("platform.yaml", "platform-team.yaml"):
        shutil.copy(EXAMPLES / name, directory)
    imports = ["data/db", "data/members"]
    objects = [*shared("db"), *shared("members", clusterIP="None")]
    for space, imported in (("shop", imports), ("blog", imports), ("lazy", [])):
        objects += [tenant(space), network(f"{space}/main", className="teams", imports=imported)]
        objects.append(pod("app", "", namespace=space))
    (directory / "more.yaml").write_text(yaml.safe_dump_all(objects))
    return directory


@pytest.mark.parametrize(
    ("client", "server", "is_allowed"),
    [
        ("ingress/proxy", "orders/web", True),
        ("monitoring/dashboard", "orders/web", False),
        ("shop/app", "orders/web", False),
        *(
            (f"{space}/app", f"data/{name}", space == "shop")
            for space in ("shop", "blog", "lazy")
            for name in ("db", "members")
        ),
    ],
)
def test_a_grant_counts_in_manifests_and_its_near_miss_does_not(manifests, client, server, is_allowed):
    assert main(["policy", "check", "--from-dir", str(manifests), client, server, "80"]) == (0 if is_allowed else 2)
