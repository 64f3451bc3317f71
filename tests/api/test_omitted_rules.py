"""Each CEL rule that an older API server lacks has its counterpart in the webhook and in the controller.

`test_crds_real_kubernetes.py` shows that a server with all rules rejects the same cases.
"""

from __future__ import annotations

import pytest
import yaml
from crd_rules import OMITTED_CASES, OMITTED_RULES, made

from ovnbridge.model.crd.kinds import ALL_KINDS
from ovnbridge.model.crd.older_servers import RULES, for_version, is_newer
from ovnbridge.model.crd.schema import definition, dump
from tests.support import worlds
from tests.support.addresses import events
from tests.support.admission import rejected, review, validator_of
from tests.support.cluster import Cluster, subnet, underlay
from tests.support.kube_ovn_crds import schemas

AROUND = (*underlay("v"), subnet("s", cidrBlock="10.9.0.0/16,fd09::/64"))
# The controller reads these as they are meant: it skips an empty entry and a space, and takes an address as its /32.
UNDERSTOOD = ("10.0.0.0/16,'", "10.0.0.1/30, fd00::1/64", "src 10.0.0.1'")
INVALID = [case for case in OMITTED_CASES if not any(text in str(case.spec) for text in UNDERSTOOD)]
# Without these, the object would have another error first.
NEEDED = {"IP": {"podName": "web", "namespace": "app", "subnet": "s"}, "QoSPolicy": {"bindingType": "EIP"}}
every_rule = pytest.mark.parametrize("rule", OMITTED_RULES, ids=lambda rule: rule[0])


def examples(rule):
    cases = [case for case in INVALID if case.breaks(*rule)]
    assert cases, f"add a case for {rule} to crd_rules.py"
    return cases


def manifest_of(kind, spec):
    return made(kind, "web.app" if kind == "IP" else "object", NEEDED.get(kind, {}) | spec)


@every_rule
def test_the_webhook_rejects_what_the_rule_would(rule):
    validator = validator_of(*AROUND)
    for case in examples(rule):
        wrong = review(validator, "CREATE", manifest_of(case.kind, case.spec))
        rejected(wrong, case.field.partition("[")[0])
        corrected = review(validator, "CREATE", manifest_of(case.kind, case.spec | case.right))
        assert corrected != wrong, "the rejection has another reason"


@pytest.mark.exhaustive
@every_rule
def test_the_controller_reports_what_the_rule_would_reject(rule):
    case = examples(rule)[0]
    wrong = manifest_of(case.kind, case.spec)
    cluster = Cluster().apply(*worlds.BASE, *AROUND, wrong)
    cluster.run()
    warnings = set(events(cluster, case.kind, wrong["metadata"]["name"]))
    cluster.apply(manifest_of(case.kind, case.spec | case.right)).run()
    assert warnings - set(events(cluster, case.kind, wrong["metadata"]["name"]))


def test_a_manifest_loses_exactly_those_rules():
    crd = definition(ALL_KINDS["Subnet"])
    manifest = dump(crd)
    assert yaml.load(for_version(manifest, "v1.32.0+k3s1"), yaml.CSafeLoader) == crd
    for schema in schemas(crd).values():
        if kept := [rule for rule in schema.pop(RULES, ()) if not is_newer(rule)]:
            schema[RULES] = kept
    assert yaml.load(for_version(manifest, "v1.31.15-eks-b707fbb"), yaml.CSafeLoader) == crd
