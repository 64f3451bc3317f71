"""The embedded API server applies RBAC to ServiceAccounts, by the rules of Kubernetes' documentation."""

from __future__ import annotations

import aiohttp
import pytest
from ovnbridge_lab.api import ApiServer

RBAC = "/apis/rbac.authorization.k8s.io/v1"
SUBJECTS = [{"kind": "ServiceAccount", "name": "reader", "namespace": "default"}]
CLUSTER_RULES = [
    {"apiGroups": [""], "resources": ["nodes"], "verbs": ["list"]},
    {"apiGroups": ["apps"], "resources": ["*"], "verbs": ["get"]},
]
NAMESPACE_RULES = [
    {"apiGroups": [""], "resources": ["secrets"], "resourceNames": ["own"], "verbs": ["get"]},
    {"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "delete"]},
]
ALLOWED = {
    "GET /api/v1/nodes": True,
    "GET /api/v1/nodes?watch=true": False,
    "GET /api/v1/nodes/a": False,
    "POST /api/v1/nodes": False,
    "GET /apis/apps/v1/namespaces/kube-system/deployments/a": True,
    "GET /apis/batch/v1/namespaces/kube-system/jobs/a": False,
    "GET /api/v1/namespaces/default/secrets/own": True,
    "GET /api/v1/namespaces/default/secrets/other": False,
    "GET /api/v1/namespaces/kube-system/secrets/own": False,
    "GET /api/v1/namespaces/default/pods/a/status": False,
    "DELETE /api/v1/namespaces/default/pods/a": True,
    "DELETE /api/v1/namespaces/default/pods": False,
    "GET /apis": True,
}


@pytest.fixture
async def http():
    server = ApiServer(authorizes=True)
    await server.start()
    async with aiohttp.ClientSession(server.url) as session:
        yield session
    await server.stop()


async def grant(http, path, kind, rules):
    reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": kind, "name": "reader"}
    for plural, fields in (("s", {"rules": rules}), ("bindings", {"roleRef": reference, "subjects": SUBJECTS})):
        async with http.post(
            f"{path}/{kind.lower()}{plural}", json={"metadata": {"name": "reader"}, **fields}
        ) as reply:
            assert reply.status == 201, await reply.text()


async def is_allowed(http, request, account="reader"):
    async with http.request(*request.split(), headers={"Authorization": f"Bearer lab:default:{account}"}) as reply:
        return reply.status != 403


async def test_a_service_account_may_do_only_what_its_roles_grant(http):
    assert not await is_allowed(http, "GET /api/v1/nodes")
    await grant(http, RBAC, "ClusterRole", CLUSTER_RULES)
    await grant(http, f"{RBAC}/namespaces/default", "Role", NAMESPACE_RULES)
    assert {request: await is_allowed(http, request) for request in ALLOWED} == ALLOWED
    assert not await is_allowed(http, "GET /api/v1/nodes", account="another")
