"""Validating admission webhooks. Each test runs against the embedded API server and against kube-apiserver."""

from __future__ import annotations

import asyncio
import base64
import ssl

import pytest
from aiohttp import web
from api_harness import APPLY, MERGE, config_map, unique, widget
from ovnbridge_lab.certificates import CertificateAuthority

from tests.support.waiting import until

CONFIGURATIONS = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"
NAME = "test.example.com"
CONFIG_MAPS = {"operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"]}
DENIAL = {"allowed": False, "status": {"code": 409, "reason": "Conflict", "message": "the colour is taken"}}


class Webhook:
    """An HTTPS server that records reviews, and its registration for the objects of one namespace."""

    def __init__(self, api, namespace):
        self.api = api
        self.namespace = namespace
        self.config_maps = f"/api/v1/namespaces/{namespace}/configmaps"
        self.configuration = unique("webhook")
        self.client_config = {}
        self.requests = []
        self.response = {"allowed": True}
        self.before_reply = None

    async def serve(self, http_request):
        review = await http_request.json()
        request = review.pop("request")
        response = {"allowed": True}
        if request["resource"]["resource"] == "secrets":
            response = {"allowed": False}  # the probe of `register`
        elif request.get("name") != "kube-root-ca.crt":  # kube-controller-manager writes that to each namespace
            self.requests.append(request)
            if self.before_reply is not None:
                await self.before_reply()
            response = self.response
        return web.json_response({**review, "response": {"uid": request["uid"], **response}})

    async def register(self, **fields):
        """Register the webhook, and wait until the API server has read the configuration."""
        common = {
            "clientConfig": self.client_config,
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": self.namespace}},
        }
        tested = {**common, "name": NAME, "rules": [CONFIG_MAPS], **fields}
        probe = {**common, "name": f"probe.{NAME}", "rules": [{**CONFIG_MAPS, "resources": ["secrets"]}]}
        configuration = {"metadata": {"name": self.configuration}, "webhooks": [tested, probe]}
        created = await self.api.post(CONFIGURATIONS, configuration)
        assert created.code == 201, created.body

        async def probe_is_denied():
            secrets = f"/api/v1/namespaces/{self.namespace}/secrets"
            answer = await self.api.post(secrets, {"metadata": {"name": "probe"}}, dryRun="All")
            return "denied the request without explanation" in answer.message

        await until(probe_is_denied)

    async def create(self, name="colours", labels=None, **query):
        obj = config_map(name, colour="red")
        obj["metadata"]["labels"] = labels or {}
        return await self.api.post(self.config_maps, obj, **query)

    async def is_stored(self):
        return (await self.api.get(f"{self.config_maps}/colours")).code == 200


@pytest.fixture
async def webhook(api, ns, tmp_path):
    authority = CertificateAuthority(tmp_path)
    authority.ensure()
    issued = authority.server("webhook", ["127.0.0.1"])
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(issued.certificate, issued.key)
    webhook = Webhook(api, ns)
    runner = web.ServerRunner(web.Server(webhook.serve), shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
    webhook.client_config = {
        "url": f"https://127.0.0.1:{runner.addresses[0][1]}/",
        "caBundle": base64.b64encode(authority.certificate.read_bytes()).decode(),
    }
    yield webhook
    await api.delete(f"{CONFIGURATIONS}/{webhook.configuration}")
    await runner.cleanup()


async def test_a_review_has_the_new_and_the_old_object(api, ns, webhook):
    await webhook.register()
    await webhook.create()
    await api.patch(f"{webhook.config_maps}/colours", MERGE, {"data": {"colour": "blue"}})
    await api.delete(f"{webhook.config_maps}/colours")
    creation, update, deletion = webhook.requests
    assert [request["operation"] for request in webhook.requests] == ["CREATE", "UPDATE", "DELETE"]
    assert creation["kind"] == {"group": "", "version": "v1", "kind": "ConfigMap"}
    assert (creation["namespace"], creation["name"], creation["dryRun"]) == (ns, "colours", False)
    assert (creation["oldObject"], creation["object"]["data"]) == (None, {"colour": "red"})
    assert (update["oldObject"]["data"], update["object"]["data"]) == ({"colour": "red"}, {"colour": "blue"})
    assert (deletion["oldObject"]["data"], deletion["object"]) == ({"colour": "blue"}, None)


async def test_a_denial_reaches_the_client_and_stores_nothing(webhook):
    await webhook.register()
    webhook.response = DENIAL
    answer = await webhook.create()
    assert (answer.code, answer.reason) == (409, "Conflict")
    assert answer.message == f'admission webhook "{NAME}" denied the request: the colour is taken'
    assert not await webhook.is_stored()


@pytest.mark.parametrize("suffix", ["/colours", "?fieldSelector=metadata.name=colours"])
async def test_a_denied_deletion_keeps_the_object(api, webhook, suffix):
    await webhook.create()
    await webhook.register()
    webhook.response = DENIAL
    assert (await api.delete(webhook.config_maps + suffix)).code == 409
    assert await webhook.is_stored()


async def test_warnings_reach_the_client_once(webhook):
    await webhook.register()
    webhook.response = {"allowed": True, "warnings": ["red is rare"]}
    answer = await webhook.create()
    assert (answer.code, answer.headers.getall("Warning")) == (201, ['299 - "red is rare"'])


async def test_a_dry_run_is_reviewed(webhook):
    await webhook.register()
    assert (await webhook.create(dryRun="All")).code == 201
    assert [request["dryRun"] for request in webhook.requests] == [True]
    assert not await webhook.is_stored()


async def test_an_invalid_object_is_not_reviewed(webhook):
    await webhook.register()
    assert (await webhook.create("Not A Name")).code == 422
    assert webhook.requests == []


async def test_the_generated_name_is_the_reviewed_one(api, webhook):
    await webhook.register()
    answer = await api.post(webhook.config_maps, {"metadata": {"generateName": "colours-"}})
    assert answer.body["metadata"]["name"] == webhook.requests[0]["object"]["metadata"]["name"]


async def test_server_side_apply_creates_and_then_updates(api, webhook):
    await webhook.register()
    for colour in ("red", "blue"):
        await api.patch(f"{webhook.config_maps}/colours", APPLY, config_map("colours", colour=colour), fieldManager="m")
    assert [request["operation"] for request in webhook.requests] == ["CREATE", "UPDATE"]


async def test_a_patch_is_reviewed_again_if_the_object_changes_meanwhile(api, webhook):
    await webhook.create()
    await webhook.register()
    path = f"{webhook.config_maps}/colours"

    async def write_concurrently():
        webhook.before_reply = None
        await api.patch(path, MERGE, {"data": {"size": "large"}})

    webhook.before_reply = write_concurrently
    answer = await api.patch(path, MERGE, {"data": {"colour": "blue"}})
    assert answer.body["data"] == {"colour": "blue", "size": "large"}
    assert webhook.requests[-1]["object"]["data"] == answer.body["data"]


def condition(*expressions):
    return {"matchConditions": [{"name": f"c{n}", "expression": text} for n, text in enumerate(expressions)]}


@pytest.mark.parametrize(
    ("fields", "is_called"),
    [
        ({"rules": [{**CONFIG_MAPS, "operations": ["UPDATE"]}]}, False),
        ({"rules": [{**CONFIG_MAPS, "apiGroups": ["apps"]}]}, False),
        ({"rules": [{**CONFIG_MAPS, "apiVersions": ["v2"]}]}, False),
        ({"rules": [{**CONFIG_MAPS, "resources": ["pods"]}]}, False),
        ({"rules": [{**CONFIG_MAPS, "resources": ["configmaps/*"]}]}, True),
        ({"rules": [{**CONFIG_MAPS, "scope": "Cluster"}]}, False),
        ({"rules": [{**CONFIG_MAPS, "scope": "Namespaced"}]}, True),
        ({"namespaceSelector": {"matchLabels": {"absent": "label"}}}, False),
        ({"objectSelector": {"matchLabels": {"app": "web"}}}, True),
        ({"objectSelector": {"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["web"]}]}}, False),
        (condition("object.data.colour == 'red'", "oldObject == null"), True),
        (condition("object.data.colour == 'red'", "has(object.data.size)"), False),
        (condition("object.metadata.?labels[?'tier'].orValue('') == ''"), True),
        (condition("'system:masters' in request.userInfo.groups"), True),
        (condition("object.data.size == 'large'", "false"), False),
    ],
)
async def test_rules_selectors_and_conditions_choose_the_requests(webhook, fields, is_called):
    await webhook.register(**fields)
    assert (await webhook.create(labels={"app": "web"})).code == 201
    assert bool(webhook.requests) == is_called


async def test_the_object_selector_also_matches_the_old_object(api, webhook):
    await webhook.create(labels={"app": "web"})
    await webhook.register(objectSelector={"matchLabels": {"app": "web"}})
    await api.patch(f"{webhook.config_maps}/colours", MERGE, {"metadata": {"labels": {"app": None}}})
    assert len(webhook.requests) == 1


@pytest.mark.parametrize(("resource", "subresource"), [("widgets", None), ("widgets/status", "status")])
async def test_a_subresource_needs_its_own_rule(api, ns, group, webhook, resource, subresource):
    widgets = f"/apis/{group}/v1/namespaces/{ns}/widgets"
    await api.post(widgets, widget(group, "w"))
    await webhook.register(rules=[{**CONFIG_MAPS, "apiGroups": [group], "resources": [resource]}])
    await api.patch(f"{widgets}/w", MERGE, {"spec": {"size": 2}})
    await api.patch(f"{widgets}/w/status", MERGE, {"status": {"phase": "Up"}})
    assert [request.get("subResource") for request in webhook.requests] == [subresource]


@pytest.mark.parametrize("policy", ["Fail", "Ignore"])
@pytest.mark.parametrize("failure", ["untrusted certificate", "no Service", "timeout", "wrong uid", "condition"])
async def test_the_failure_policy_decides_without_a_valid_reply(webhook, failure, policy):
    fields = {
        "untrusted certificate": {"clientConfig": {"url": webhook.client_config["url"]}},
        "no Service": {"clientConfig": {"service": {"namespace": webhook.namespace, "name": "absent"}}},
        "timeout": {"timeoutSeconds": 1},
        "wrong uid": {},
        "condition": condition("object.data.size == 'large'"),
    }
    await webhook.register(failurePolicy=policy, **fields[failure])
    webhook.response = {**DENIAL, "uid": "another"} if failure == "wrong uid" else DENIAL
    if failure == "timeout":
        webhook.before_reply = asyncio.Event().wait
    answer = await webhook.create()
    if policy == "Ignore":
        assert answer.code == 201
    elif failure == "condition":
        assert answer.code == 403
    else:
        assert answer.code == 500
        assert f'failed calling webhook "{NAME}"' in answer.message
