"""A difference that would open or cut connections blocks a migration, until the operator has decided."""

from __future__ import annotations

import pytest

from ovnbridge.operations.migration import differences
from tests.support.manifests import custom_resource

BFD = {"enableExternal": True, "enableBfd": True}
ENDPOINTS = {"endpoints": ["10.0.0.5"]}
UNCHECKED = {"ovn.kubernetes.io/service_health_check": "false"}


def pool(available):
    return custom_resource("IPPool", "x", namespaces=["a"]) | {"status": {"v4UsingIPs": 3, "v4AvailableIPs": available}}


@pytest.mark.parametrize(
    ("manifest", "minor", "blocks"),
    [
        (custom_resource("Vpc", "x", **BFD), 17, True),
        (custom_resource("Vpc", "x", {"ovnbridge.io/default-route": "true"}, **BFD), 17, False),
        (custom_resource("SwitchLBRule", "x", **ENDPOINTS), 14, True),
        (custom_resource("SwitchLBRule", "x", **ENDPOINTS), 15, False),
        (custom_resource("SwitchLBRule", "x", UNCHECKED, **ENDPOINTS), 14, False),
        (pool(0), 14, True),
        (pool(0), 15, False),
        (pool(1), 14, False),
    ],
)
def test_the_blocker_names_the_object(manifest, minor, blocks):
    found = differences.blockers({"Pod": [], "NetworkPolicy": [], manifest["kind"]: [manifest]}, minor)
    assert [text.partition(":")[0] for text in found] == ([f"{manifest['kind']} x"] if blocks else [])
