"""What the check reads from a dry run of the controller."""

from __future__ import annotations

from types import SimpleNamespace

from ovnbridge.engine.diff import Update
from ovnbridge.engine.items import Event
from ovnbridge.model.unsupported import REASON
from ovnbridge.operations.installation import preview
from ovnbridge.operations.migration import differences
from tests.support.installations import thing

CHASSIS = "3f2c1d9e-0a4b-4c6d-8e7f-112233445566"


def lines_of(items=(), changes=()):
    by_object = {(item.kind, item.key): [item] for item in items}
    desired = SimpleNamespace(object_keys=by_object.keys, items=lambda kind, key: by_object[kind, key])
    state = SimpleNamespace(engine=SimpleNamespace(desired=desired))
    return list(map(str, differences.of_dry_run(state, SimpleNamespace(changes=[("", one) for one in changes]))))


def test_a_new_warning_is_named_and_a_normal_or_unsupported_one_is_not():
    events = [
        Event("Subnet", "a", "Warning", "Invalid", "it is wrong."),
        Event("Subnet", "b", "Normal", "Changed", "it is fine"),
        Event("Subnet", "c", "Warning", REASON, "another section lists it"),
    ]
    assert lines_of(events) == ["Subnet a: ovnbridge will warn Invalid: it is wrong. Correct that first."]


def test_only_another_order_of_gateway_nodes_is_named():
    def update(table, port, column):
        return Update(table, f"{port}-{CHASSIS}", "uuid", {column: 1}, {})

    changes = [
        update("Gateway_Chassis", "shop-external", "priority"),
        update("Gateway_Chassis", "blog-external", "external_ids"),
        update("ACL", "other", "priority"),
    ]
    (line,) = lines_of(changes=changes)
    assert line.startswith("router port shop-external: the gateway nodes get another order")
    assert lines_of(changes=changes[1:]) == []


def test_two_ip_objects_share_an_address_only_within_a_subnet():
    holders = {
        "a": ("red", "10.0.0.2"),
        "b": ("red", "10.0.0.2"),
        "c": ("blue", "10.0.0.2"),
        "d": ("red", ""),
        "e": ("red", ""),
    }
    leases = [
        thing("v1", "IP", name, "", spec={"subnet": one, "ipAddress": host}) for name, (one, host) in holders.items()
    ]
    (note,) = preview.shared_addresses(leases)
    assert note.startswith("IP a, b have the address 10.0.0.2.")
