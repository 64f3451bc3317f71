"""Reads the watch events of KubeVirt 1.7.4 on two nodes, with Kubernetes 1.34.3, Multus and ovnbridge 0.4.0.

A line has a `step` such as `database-02-migrate-managedtap-1`, and an `object` or a merge `patch` of its last state.
Each step begins with the `EXISTING` objects. The nodes were overloaded, so only the order is meaningful. Images lack
their registry, and pods most of their spec.
"""

import gzip
import json
from functools import cache
from pathlib import Path
from typing import NamedTuple

from tests.support.cluster import merged

FILE = Path(__file__).parents[1] / "data/kubevirt/events.jsonl.gz"
MACHINES = ("br", "database", "mq", "t1", "t2")
INSTANCE = "VirtualMachineInstance"


class Event(NamedTuple):
    step: str
    type: str
    kind: str
    object: dict


@cache
def events(prefix):
    """Return the changes in the steps whose names have a prefix, each with its whole object."""
    states = {}
    changes = []
    for line in map(json.loads, gzip.decompress(FILE.read_bytes()).splitlines()):
        if line["step"].startswith(prefix):
            key = line["kind"], line["name"]
            is_repeated = line["type"] == "EXISTING" and key in states
            states[key] = line.get("object") or merged(states[key], line.get("patch", {}))
            if not is_repeated:
                changes.append(Event(line["step"], line["type"], line["kind"], states[key]))
    return changes


def is_ready(instance):
    conditions = instance.get("status", {}).get("conditions") or ()
    return any((condition["type"], condition["status"]) == ("Ready", "True") for condition in conditions)
