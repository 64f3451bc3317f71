"""The DHCP rows of a recorded machine with `managedTap` in two subnets."""

import pytest

from tests.kubevirt.recordings import INSTANCE
from tests.kubevirt.replay import Replay, inputs

SECOND = "main-db.store.ovn"


@pytest.fixture
def started():
    replay = Replay("t1")
    for event in inputs("t1-1"):
        replay.deliver(event)
    return replay


def option_by_port(replay, name):
    values = {port: dict(row["options"]).get(name) for (_, _, port), row in replay.rows("DHCP_Options").items()}
    return {port: value for port, value in values.items() if port and value}


@pytest.mark.parametrize(
    ("annotations", "expected"),
    [
        ({}, {"t1.store": "10.128.0.1"}),
        ({"default_route": "true"}, {f"t1.store.{SECOND}": "10.128.1.1"}),
        ({"dhcp-v4-options": "router=10.128.1.9"}, {"t1.store": "10.128.0.1", f"t1.store.{SECOND}": "10.128.1.9"}),
    ],
)
def test_one_interface_has_the_router_unless_the_user_sets_another(started, annotations, expected):
    prefixed = {f"{SECOND}.kubernetes.io/{name}": value for name, value in annotations.items()}
    started.cluster.api.patch("Pod", "store/virt-launcher-t1-h5bf5", {"metadata": {"annotations": prefixed}})
    started.cluster.run()
    assert option_by_port(started, "router") == expected


def test_a_host_name_stays_text(started):
    started.cluster.api.patch(INSTANCE, "store/t1", {"spec": {"hostname": 'a"); output; ("'}})
    started.cluster.run()
    assert option_by_port(started, "hostname")["t1.store"] == r'"a\"); output; (\""'


def test_the_rows_go_with_the_machine(started):
    def guest_rows():
        shared = [key for table in ("ACL", "Address_Set") for key in started.rows(table) if "dhcp_clients" in str(key)]
        return [*shared, *option_by_port(started, "server_id")]

    assert guest_rows()
    for event in inputs("t1-")[len(inputs("t1-1")) :]:
        started.deliver(event)
    assert guest_rows() == []
