"""The webhook's review of an update that changes the annotations of a Vpc or a Subnet, and not its spec."""

from __future__ import annotations

import pytest

from tests.support.admission import accepted, rejected, review, validator_of
from tests.support.cluster import subnet, vpc

NETWORK = subnet("net", cidrBlock="10.70.0.0/24")
INVALID_SETTINGS = pytest.mark.parametrize(
    ("plain", "name", "value"),
    [
        (vpc("ovn-cluster"), "ovnbridge.io/evpn", "red"),
        (vpc("red"), "ovnbridge.io/cluster-access", "yes"),
        (vpc("red"), "ovnbridge.io/isolation", "yes"),
        (NETWORK, "ovnbridge.io/evpn", "red"),
        (NETWORK, "ovnbridge.io/flow-records", "some"),
    ],
)


def with_annotations(obj, annotations, **metadata):
    return {**obj, "metadata": {**obj["metadata"], "annotations": annotations, **metadata}}


@INVALID_SETTINGS
def test_an_invalid_setting_is_rejected(plain, name, value):
    response = review(validator_of(plain), "UPDATE", with_annotations(plain, {name: value}), plain)
    rejected(response, f"metadata.annotations[{name}]")


@INVALID_SETTINGS
def test_a_stored_invalid_setting_blocks_no_other_change_of_the_metadata(plain, name, value):
    stored = with_annotations(plain, {name: value})
    other_settings = {"ovn.kubernetes.io/bgp": "true", "ovn.kubernetes.io/vpc_lb": "on"}
    for edited in (plain, with_annotations(plain, {name: value, **other_settings})):
        accepted(review(validator_of(stored), "UPDATE", edited, stored))


@INVALID_SETTINGS
def test_a_terminating_object_takes_any_setting(plain, name, value):
    terminating = with_annotations(plain, {name: value}, deletionTimestamp="2026-01-01T00:00:00Z")
    accepted(review(validator_of(plain), "UPDATE", terminating, plain))


def test_an_invalid_spec_does_not_block_a_valid_setting():
    broken = subnet("net", cidrBlock="10.70.0.0/24", gateway="10.71.0.1")
    accepted(
        review(validator_of(broken), "UPDATE", with_annotations(broken, {"ovnbridge.io/flow-records": "all"}), broken)
    )
