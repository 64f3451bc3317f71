"""A token opens only what it was issued and authorized for. The stand-in answers as Kubernetes' API reference says."""

import json

import pytest

from ovnbridge.controller.flow_names.serving import serve_names
from ovnbridge.kube.guard import TOKEN_REVIEW, Guard
from ovnbridge.model.flows.naming import AUDIENCE
from tests.support.cluster import settled

API_SERVER = "https://kubernetes.default.svc"
IDENTITY = {"uid": "1", "groups": ["monitoring"], "extra": {"scopes": ["read"]}}
METRICS = {"nonResourceAttributes": {"path": "/metrics", "verb": "get"}}
FLOW_NAMES = {"resourceAttributes": {"group": "ovnbridge.io", "resource": "flownames", "verb": "get"}}


class Reviews:
    """A token is `USER@AUDIENCE`. Without an audience, its authenticator does not know audiences."""

    def __init__(self, **permissions):
        self.permitted = [{"user": user, **IDENTITY, **attributes} for user, attributes in permissions.items()]

    async def create(self, resource, _namespace, body):
        spec = body["spec"]
        if resource != TOKEN_REVIEW:
            return {"status": {"allowed": spec in self.permitted}}
        user, _, audience = spec["token"].partition("@")
        if audience and audience not in spec.get("audiences", [API_SERVER]):
            return {"status": {"authenticated": False}}
        confirmed = {"audiences": [audience]} if audience else {}
        return {"status": {"authenticated": True, "user": {"username": user, **IDENTITY}, **confirmed}}


@pytest.mark.parametrize(
    ("header", "path", "verb", "status"),
    [
        (f"bearer  prometheus@{API_SERVER}", "/metrics", "get", 200),
        (f"Basic prometheus@{API_SERVER}", "/metrics", "get", 401),
        ("Bearer ", "/metrics", "get", 401),
        ("Bearer prometheus@vault", "/metrics", "get", 401),
        (f"Bearer tenant@{API_SERVER}", "/metrics", "get", 403),
        (f"Bearer prometheus@{API_SERVER}", "/debug", "get", 403),
        (f"Bearer prometheus@{API_SERVER}", "/metrics", "post", 403),
    ],
)
async def test_a_cached_permission_opens_nothing_else(header, path, verb, status):
    guard = Guard(Reviews(prometheus=METRICS))
    assert await guard(f"Bearer prometheus@{API_SERVER}", "/metrics", "get") == 200
    assert await guard(header, path, verb) == status


async def test_a_revocation_takes_effect_after_30_seconds():
    reviews = Reviews(prometheus=METRICS)
    now = 0
    guard = Guard(reviews, clock=lambda: now)
    assert await guard("Bearer prometheus", "/metrics", "get") == 200
    reviews.permitted.clear()
    now = 30
    assert await guard("Bearer prometheus", "/metrics", "get") == 403


class Routes:
    def query(self, _path, answer):
        self.answer = answer


@pytest.mark.parametrize(
    ("token", "status"),
    [(f"agent@{AUDIENCE}", 200), (f"agent@{API_SERVER}", 401), ("agent", 401), (f"prometheus@{AUDIENCE}", 403)],
)
async def test_the_names_of_flow_records_need_their_own_audience_and_permission(token, status):
    cluster = settled()
    routes = Routes()
    serve_names(routes, cluster.world, cluster.engine, Reviews(agent=FLOW_NAMES, prometheus=METRICS), "ovn-cluster")
    answered, _ = await routes.answer(json.dumps({"token": token, "questions": []}).encode())
    assert answered == status
