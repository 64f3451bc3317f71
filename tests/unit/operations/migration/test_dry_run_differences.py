"""What the check reads from a dry run of the controller."""

from __future__ import annotations

from types import SimpleNamespace

from ovnbridge.engine.diff import Update
from ovnbridge.engine.items import Event, Fault, warning
from ovnbridge.model.unsupported import REASON
from ovnbridge.operations.installation import preview
from ovnbridge.operations.migration import differences
from tests.support.installations import thing


def state_with(*items):
    by_object = {(item.kind, item.key): [item] for item in items}
    desired = SimpleNamespace(object_keys=by_object.keys, items=lambda kind, key: by_object[kind, key])
    return SimpleNamespace(engine=SimpleNamespace(desired=desired))


def lines_of(state, changes=()):
    return list(map(str, differences.of_dry_run(state, SimpleNamespace(changes=[("", one) for one in changes]))))


def test_only_an_invalid_object_must_be_corrected_first():
    state = state_with(
        warning("Subnet", "a", "Invalid", Fault("spec", "it is wrong.")),
        warning("Subnet", "waits", "Incomplete", Fault("spec", "it waits", waits=True)),
        warning("Subnet", "yields", "Incomplete", Fault("spec", "it yields", yields=True)),
        Event("Subnet", "b", "Normal", "Changed", "it is fine"),
        Event("Subnet", "c", "Warning", REASON, "another section lists it"),
    )
    (invalid,) = differences.invalid_objects(state)
    assert str(invalid) == "Subnet a: ovnbridge will warn Invalid: it is wrong. Correct that first."
    assert lines_of(state) == ["Subnet waits, yields: ovnbridge will warn Incomplete: it waits. That can wait."]


def test_only_a_floating_ip_that_moves_is_named():
    def update(table, external, column):
        return Update(table, ("shop", "dnat_and_snat", external, "10.0.0.2"), "uuid", {column: None}, {})

    changes = [update("NAT", "192.0.2.1", "external_mac"), update("NAT", "192.0.2.2", "options")]
    (line,) = lines_of(state_with(), changes)
    assert line.startswith("floating IP 192.0.2.1 of Vpc shop: its translation moves")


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
