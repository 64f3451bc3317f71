"""The webhook admits with a warning what Kube-OVN stores and reports in the status."""

from __future__ import annotations

import pytest

from tests.support import egress
from tests.support.admission import review, validator_of
from tests.support.cluster import namespace, node, settled, subnet, vpc
from tests.support.scenarios.nat_gateways import created, dnat, eip, gateway, start_pod


def answer(cluster, new):
    response = review(validator_of(*cluster.api.objects.values()), "CREATE", new)
    return response["allowed"], " ".join(response.get("warnings", ()))


@pytest.mark.parametrize(("port", "warning"), [("80", "IptablesDnatRule d uses tcp port 80"), ("81", "")])
def test_a_rule_for_a_port_in_use(port, warning):
    second = dnat(externalPort=port)
    second["metadata"]["name"] = "second"
    allowed, warnings = answer(start_pod(created(gateway(), eip(), dnat())), second)
    assert (allowed, bool(warnings)) == (True, bool(warning))
    assert warning in warnings


def test_an_egress_gateway_with_a_pool_of_another_subnet():
    cluster = settled(
        node("n0", "192.168.0.1"),
        namespace("app"),
        vpc("v1", namespaces=["app"]),
        subnet("inner", vpc="v1", cidrBlock="10.70.0.0/24", namespaces=["app"]),
        subnet("other", vpc="v1", cidrBlock="10.71.0.0/24"),
        {"kind": "IPPool", "metadata": {"name": "far"}, "spec": {"subnet": "other", "ips": ["10.71.0.10"]}},
        *egress.NETWORKS,
    )
    allowed, warnings = answer(cluster, egress.gateway(internalIPPool="far"))
    assert allowed
    assert "of internal IPPool far does not match internal subnet inner" in warnings
