"""What `docs/operations/sysdump.md` promises to leave out of an object, and to keep."""

from __future__ import annotations

import json

import pytest

from ovnbridge.features import FEATURES
from ovnbridge.operations.sources.archive import scrubbed
from tests.support.scenarios import nat_gateways

KINDS = {kind.resource.kind: kind for kind in FEATURES.kinds}
PUBLIC = {
    "name": "web",
    "image": "web:1",
    "ports": [{"containerPort": 80}],
    "resources": {"limits": {"cpu": "1"}},
    "restartPolicy": "Always",
}
PROBE = {"httpGet": {"httpHeaders": [{"name": "Authorization", "value": "secret"}]}}
CONTAINER = PUBLIC | {
    "command": ["serve", "--password=secret"],
    "args": ["secret"],
    "env": [{"name": "PASSWORD", "value": "secret"}],
    "envFrom": [{"secretRef": {"name": "secret"}}],
    "lifecycle": {"postStart": {"exec": {"command": ["login", "secret"]}}},
    **dict.fromkeys(("readinessProbe", "livenessProbe", "startupProbe"), PROBE),
}


def spec_of(kind, spec):
    return scrubbed(KINDS[kind], {"metadata": {"name": "web"}, "spec": spec})["spec"]


@pytest.mark.parametrize("field", ["containers", "initContainers", "ephemeralContainers"])
def test_each_kind_of_container_loses_its_environment_probes_and_command_line(field):
    given = {"nodeName": "n1", field: [CONTAINER, CONTAINER]}
    expected = {"nodeName": "n1", field: [PUBLIC, PUBLIC]}
    assert spec_of("Pod", given) == expected
    for kind in ("StatefulSet", "Deployment", "DaemonSet"):
        assert spec_of(kind, {"template": {"spec": given}}) == {"template": {"spec": expected}}


@pytest.mark.parametrize("field", ["command", "args"])
def test_of_a_dns_caches_command_line_only_its_addresses_stay(field):
    container = {"name": "cache", field: ["-localip", "169.254.20.10,10.96.0.10", "-token", "secret"]}
    assert spec_of("Pod", {"containers": [container]}) == {
        "containers": [{"name": "cache", "args": ["-localip", "169.254.20.10,10.96.0.10"]}]
    }


def test_the_copies_that_kubectl_and_the_api_server_keep_are_left_out_with_unknown_fields():
    public = {"name": "web", "labels": {"app": "web"}, "annotations": {"ovn.kubernetes.io/ip_address": "10.16.0.5"}}
    annotations = public["annotations"] | {"kubectl.kubernetes.io/last-applied-configuration": "secret"}
    metadata = public | {"annotations": annotations, "managedFields": [{"fieldsV1": "secret"}]}
    pod = {"metadata": metadata, "status": {"phase": "Running"}, "data": "secret"}
    assert scrubbed(KINDS["Pod"], pod) == {"metadata": public, "status": {"phase": "Running"}}


def test_a_password_is_replaced_at_any_depth_and_an_absent_one_stays_absent():
    spec = {"password": "secret", "peers": [{"asn": 1, "password": "secret"}, {"password": ""}]}
    assert spec_of("BgpConf", spec) == {
        "password": "removed",
        "peers": [{"asn": 1, "password": "removed"}, {"password": ""}],
    }


def test_no_object_that_the_controller_writes_for_a_gateway_discloses_its_password():
    speaker = {"enabled": True, "asn": 1, "remoteAsn": 2, "neighbors": ["198.51.100.1"], "password": 'open"se\\same'}
    objects = nat_gateways.created(nat_gateways.gateway(bgpSpeaker=speaker)).api.objects
    before = json.dumps(list(objects.values()))
    after = json.dumps([scrubbed(KINDS[kind], entry) for (kind, _), entry in objects.items() if kind in KINDS])
    assert "same" in before
    assert "same" not in after
    assert "198.51.100.1" in after
