"""Prints a scenario as YAML: the manifest of each step, with comments for all that is not an object."""

from __future__ import annotations

import json

import yaml

from tests.combinations.manifests import manifests_of
from tests.combinations.model import Cluster, LostUplink, Pod


def scenario_text(steps):
    lines = ["# The lab also has the objects of manifests.permanent_manifests, and the networks of testbed.py."]
    cluster = Cluster()
    for number, step in enumerate(steps, 1):
        before, cluster = cluster, step.apply(cluster)
        lines.append(f"# Step {number}")
        lines += (f"# {action}" for action in _actions(step, before, cluster))
        old, new = manifests_of(before), manifests_of(cluster)
        lines += (f"# delete {key}" for key in reversed(old) if key not in new)
        for key, manifest in new.items():
            if old.get(key) != manifest:
                lines += _document(manifest)
        for trial in step.trials:
            lines += _trial_lines(trial)
    return "\n".join(lines)


def _document(manifest):
    return ["---", yaml.safe_dump(manifest, sort_keys=False, default_flow_style=None, width=120).rstrip()]


def _trial_lines(trial):
    yield f"# Trial: {trial.subject}. {trial.rule.value}"
    for part in trial.parts:
        yield f"# {part.label}"
        for _, manifest in part.objects:
            yield from _document(manifest)
        for key, addition in part.additions:
            yield f"# add to {key}: {json.dumps(addition)}"


def _actions(step, before, after):
    if step.fault:
        yield str(step.fault)
    for fault in before.all(LostUplink):
        if fault.name not in after:
            yield f"connect {fault.node} to the external network again"
    for fault in after.all(LostUplink):
        if fault.name not in before:
            yield f"disconnect {fault.node} from the external network"
    for machine in after.all(Pod, machine=True):
        if machine.name not in before:
            yield f"start {machine.name} on {machine.node}"
        elif before[machine.name].node != machine.node:
            yield f"migrate {machine.name} to {machine.node}"
    if request := step.tenant_pod:
        yield f"last, create a pod in the namespace {request.namespace} with {request.annotation}: {request.value}"
