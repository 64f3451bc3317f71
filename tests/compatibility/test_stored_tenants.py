"""A platform's grant and the addresses of a tenant network hold as a release has stored them."""

from __future__ import annotations

import json

import msgspec
import pytest

from ovnbridge import cli
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.tenant import NetworkClass
from tests.support.samples import contains, objects_in, since_format, unpacked
from tests.support.scenarios.tenant_networks import cidrs, network, status, tenant, tenant_cluster

pytestmark = pytest.mark.parametrize("commit", since_format(6))
ADDRESSES = "ovnbridge.io/addresses"


def test_the_grant_is_read_whole(commit):
    (stored,) = objects_in(unpacked(commit) / "platform.tar.gz", "NetworkClass")
    assert stored["spec"]["platform"]["pods"]
    read = convert(stored, NetworkClass).spec.platform
    assert contains(json.loads(msgspec.json.encode(read)), stored["spec"]["platform"])


@pytest.mark.parametrize(("client", "is_allowed"), [("ingress/proxy", True), ("monitoring/dashboard", False)])
def test_only_the_platform_reaches_the_tenant(commit, client, is_allowed, capsys):
    """docs/guide/platform.md shows both answers."""
    sysdump = unpacked(commit) / "platform.tar.gz"
    cli.main(["policy", "check", client, "orders/web", "80", f"--from-dir={sysdump}", "--output=json"])
    assert json.loads(capsys.readouterr().out)["allowed"] is is_allowed


def test_a_restored_network_gets_its_recorded_addresses(commit):
    networks = objects_in(unpacked(commit) / "tenants.tar.gz", "TenantNetwork")
    (stored,) = (one for one in networks if one["metadata"]["namespace"] == "store")
    record = stored["metadata"]["annotations"][ADDRESSES]
    backup = network("store/main", **stored["spec"])
    backup["metadata"]["annotations"] = {ADDRESSES: record}

    # Without the record, the network would get the first addresses of another pool, and of the external subnet.
    pools = [{"cidr": "10.200.0.0/16"}, {"cidr": "10.128.0.0/12"}]
    cluster = tenant_cluster(tenant("store"))
    cluster.api.patch("NetworkClass", "standard", {"spec": {"pools": pools}})
    cluster.apply(backup).run()

    assert cidrs(cluster, "store/main") == {entry["name"]: entry["cidr"] for entry in stored["status"]["subnets"]}
    assert status(cluster, "store/main")["egressAddresses"] == stored["status"]["egressAddresses"]
    assert cluster.get("TenantNetwork", "store/main")["metadata"]["annotations"][ADDRESSES] == record
