"""The offline commands reject the same mistakes in a manifest as a real kube-apiserver does."""

from __future__ import annotations

import copy
import gzip
import json
import re
import sys
from pathlib import Path

import aiohttp
import pytest
import pytest_asyncio
import yaml
from api_harness import Client, backend_from_kubeconfig
from ovnbridge_lab.kubernetes import RealControlPlane, find_binaries
from ovnbridge_lab.objects import wait_for_crds

from ovnbridge.features import FEATURES
from ovnbridge.model.crd.kinds import KINDS
from ovnbridge.operations.sources.validation import rejection
from tests.support.crds import crd_stream
from tests.support.invalid_policies import INVALID, policy

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT / "tools"))
import generate_schemas  # noqa: E402

pytestmark = [
    pytest.mark.real_kubernetes,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(find_binaries() is None, reason="the real control plane is not built: run `make kube`"),
]
SAMPLES = {sample["kind"]: sample for sample in yaml.safe_load_all(Path(__file__).with_name("kinds.yaml").read_text())}
for example in sorted((ROOT / "examples").glob("*.yaml")):
    for document in yaml.safe_load_all(example.read_text()):
        if document and document.get("apiVersion") == "kubeovn.io/v1":
            SAMPLES.setdefault(document["kind"], document)
PLURALS = {kind.resource.kind: kind.resource.plural for kind in FEATURES.kinds}
FORM_ERROR = re.compile("unknown field|cannot unmarshal|cannot be handled as|must be of type|Unsupported value")
"""The API server's messages for a wrong name, type or enumeration."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def plane(tmp_path_factory):
    directory = tmp_path_factory.mktemp("plane")
    async with RealControlPlane(directory=directory, controller_manager=False, scheduler=False) as started:
        await started.kubectl("create", "-f", "-", stdin=crd_stream())
        await wait_for_crds(started.kubectl)
        await started.kubectl("create", "serviceaccount", "default")
        yield started


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def api(plane):
    async with aiohttp.ClientSession() as session:
        yield Client(backend_from_kubeconfig(plane.kubeconfig_path), session)


async def servers_rejection(api, manifest):
    """Return the API server's error for a strict dry run, as kubectl requests it, or ""."""
    kind, api_version = manifest["kind"], manifest["apiVersion"]
    scopes = {read.resource.kind: read.resource.namespaced for read in FEATURES.kinds}
    prefix = f"/apis/{api_version}" if "/" in api_version else f"/api/{api_version}"
    scope = "/namespaces/default" if scopes.get(kind, True) else ""
    path = f"{prefix}{scope}/{PLURALS.get(kind, kind.lower() + 's')}"
    answer = await api.post(path, manifest, dryRun="All", fieldValidation="Strict")
    return "" if answer.code == 201 else answer.body["message"]


def mistakes(value):
    """Yield copies of a value, each with one unknown field, one wrong type, or one string in another case."""
    if isinstance(value, dict):
        yield {**value, "unknown": "x"}
        yield [value]
        for name, field in value.items():
            yield from ({**value, name: wrong} for wrong in mistakes(field))
    elif isinstance(value, list):
        yield "x"
        for index, item in enumerate(value):
            yield from ([*value[:index], wrong, *value[index + 1 :]] for wrong in mistakes(item))
    elif isinstance(value, str):
        yield from (7, True, value.swapcase())
    else:
        yield from (str(value), 1.5)


async def test_the_recorded_schemas_are_those_of_the_server(plane):
    recorded = json.loads(gzip.decompress(generate_schemas.OUTPUT.read_bytes()))
    assert await generate_schemas.record(plane.kubectl) == recorded, "run tools/generate_schemas.py"
    built_in = {name.split()[1] for name in recorded["kinds"]}
    assert built_in | set(KINDS) == set(SAMPLES)


@pytest.mark.parametrize("kind", SAMPLES)
async def test_names_types_and_enumerations(api, kind):
    sample = copy.deepcopy(SAMPLES[kind])
    sample["metadata"].pop("namespace", None)
    assert (await servers_rejection(api, sample), rejection(sample)) == ("", "")
    fixed = {name: sample.pop(name) for name in ("apiVersion", "kind")}
    disagreements = []
    for mistake in mistakes(sample):
        if isinstance(mistake, dict):
            theirs, actual = await servers_rejection(api, fixed | mistake), rejection(fixed | mistake)
            if (actual and not theirs) or (FORM_ERROR.search(theirs) and not actual):
                disagreements.append((theirs, actual))
    assert disagreements == []


@pytest.mark.parametrize("field", INVALID)
async def test_the_server_rejects_each_invalid_policy(api, field):
    assert await servers_rejection(api, policy(INVALID[field]))
