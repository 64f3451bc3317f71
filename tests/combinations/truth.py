"""The checks that `Ready`, `trace` and the webhook agree with the packets and with the controller.

`convergence` checks the rest of that: valid objects become ready, and `doctor` finds nothing else.
"""

from __future__ import annotations

from ovnbridge_lab.client import ApiError

from ovnbridge.model.resource import EVENT, POD
from tests.combinations import convergence
from tests.combinations.addresses import NODES
from tests.combinations.expectations import losing_rules
from tests.combinations.forwarding import HOSTS
from tests.combinations.manifests import manifests_of, pod_manifest
from tests.combinations.traffic import subject_of
from tests.combinations.violations import Symptom, Violation
from tests.support.waiting import until

TRACES = 3
"""The probes that each step traces."""


async def check_losing_rules(lab, cluster):
    losers = losing_rules(cluster)
    stored = await convergence.stored_objects(lab, [key for key in manifests_of(cluster) if key.name in losers])
    ready = [key for key, rule in stored.items() if convergence.is_ready(key, rule)]
    return [Violation(Symptom.LOSER_IS_READY, key.resource.kind, f"{key}: its pod has an older one") for key in ready]


async def check_traces(commands, cluster, expected, answered, draw):
    violations = []
    for probe in _probes_to_trace(cluster, expected, draw):
        # A failed probe is reported separately, and proves nothing about the trace.
        if answered[probe] == expected[probe].required:
            violations += await _check_trace(commands, cluster, probe, expected[probe], answered[probe])
    return violations


def _probes_to_trace(cluster, expected, draw):
    """Choose probes with different features, among those that are either required or blocked."""
    by_subject = {}
    for probe, expectation in expected.items():
        traceable = probe.sender not in HOSTS and not probe.claimed_source
        is_machine = probe.sender in cluster and cluster[probe.sender].machine
        denied = not expectation.routes and any(route.certain for route in expectation.denied)
        if traceable and not is_machine and (expectation.required or denied):
            subject = subject_of(probe, (*expectation.routes, *expectation.denied))
            by_subject.setdefault((subject, expectation.required), []).append(probe)
    groups = list(by_subject.values())
    return [draw.choice(group) for group in draw.sample(groups, min(TRACES, len(groups)))]


async def _check_trace(commands, cluster, probe, expectation, answered):
    prefix = "node/" if probe.sender in NODES else cluster[probe.sender].subnet
    sender = f"{prefix}/{probe.sender}"
    report = await commands.run("trace", sender, str(probe.address), str(probe.protocol), str(probe.port))
    if "error" in report:
        output = report["error"]
    else:
        path = report["paths"][0]
        # What happens on the physical network is beyond a trace.
        ends_outside = report["arrives"] and not path["receiver"]
        if report["arrives"] == answered or ends_outside:
            return []
        output = f"{path['verdict']} {path['text']}"
    subject = subject_of(probe, (*expectation.routes, *expectation.denied))
    detail = f"{probe} is {'answered' if answered else 'not answered'}; trace says: {output}"
    return [Violation(Symptom.TRACE_DISAGREES, subject, detail, probe)]


async def check_tenant_pod(lab, request):
    """The webhook must reject the pod. If it does not, the controller must give the pod no address."""
    client = await lab.client()
    key, manifest = pod_manifest("tenant", request.namespace, "node2", {request.annotation: request.value})
    try:
        uid = (await client.create(POD, manifest))["metadata"]["uid"]
    except ApiError:
        return []

    async def outcome():
        if (await client.get(*key))["status"].get("podIP"):
            return Symptom.TENANT_POD_CONNECTED
        events = await lab.items(EVENT, request.namespace)
        rejections = [
            event for event in events if event["type"] == "Warning" and event["involvedObject"].get("uid") == uid
        ]
        return Symptom.TENANT_POD_ADMITTED if rejections else None

    async def is_gone():
        return not await convergence.stored_objects(lab, [key])

    symptom = await until(outcome, "the tenant's pod starts or is refused", convergence.UNSCALED_SECONDS)
    await client.delete(*key)
    await until(is_gone, "the tenant's pod is deleted", convergence.UNSCALED_SECONDS)
    subject = f"{request.annotation}: external" if request.value == "external" else request.annotation
    return [Violation(symptom, subject, f"in the namespace {request.namespace}: {request.value}")]
