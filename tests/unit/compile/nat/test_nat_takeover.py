"""A takeover of NAT rows that Kube-OVN wrote."""

from __future__ import annotations

import json

import pytest

from ovnbridge.cli import main
from ovnbridge.model.ovn import Ref
from tests.support.cluster import merged, pod
from tests.support.parity import RECORDINGS
from tests.support.scenarios.nat import config, dnat, eip, rows, snat, tenant

VENDOR = {"vendor": "kube-ovn"}
FINALIZED = {"metadata": {"finalizers": ["kubeovn.io/kube-ovn-controller"]}}


def put_nat(cluster, router, kind, external, logical):
    cluster.memory.put("NAT", Ref("Logical_Router", router), "nat", type=kind, external_ip=external, logical_ip=logical)


def test_the_recording_has_no_foreign_row_and_keeps_every_translation(capsys):
    recording = RECORDINGS / "09-eip"
    main(["plan", "--from-dir", str(recording), "--nb", str(recording / "nb.db"), "--output", "json"])
    report = json.loads(capsys.readouterr().out)
    assert report["summary"]["northbound"]["foreign"] == {}
    assert all(one["advisory"] for one in report["summary"]["obstacles"])
    changes = {
        (one["table"], one["operation"], *one.get("columns", [one.get("column")]))
        for one in report["operations"]
        if one["target"] == "northbound" and "kubeovn_deny_all" not in str(one["key"]) and "corrected_once" not in one
    }
    # docs/reference/differences.md lists each of these.
    assert changes == {
        ("NAT", "update", "external_ids"),
        ("Load_Balancer", "mutate", "external_ids"),
        ("Load_Balancer", "update", "options"),
    }


def test_source_routes_go_and_the_translation_stays():
    cluster = tenant(config(), pod("app/p", "n-1", ip_address="10.16.0.7"))
    put_nat(cluster, "ovn-cluster", "snat", "172.16.0.100", "10.16.0.7")
    route = {"ip_prefix": "10.16.0.7", "nexthop": "172.16.0.1", "policy": "src-ip", "external_ids": VENDOR}
    cluster.memory.put("Logical_Router_Static_Route", Ref("Logical_Router", "ovn-cluster"), "static_routes", **route)
    cluster.api.patch("Pod", "app/p", {"metadata": {"annotations": {"ovn.kubernetes.io/snat": "172.16.0.100"}}})
    cluster.start()
    changes = [(type(change).__name__, change.table) for change in cluster.run()]
    assert ("Delete", "Logical_Router_Static_Route") in changes
    assert [change for change in changes if change[1] == "NAT"] == [("Update", "NAT")]
    cluster.delete("Pod", "app/p").run()
    assert rows(cluster, "NAT", "ovn-cluster") == set()


def test_the_row_of_a_deleted_pod_goes_and_rows_added_by_hand_stay():
    cluster = tenant()
    kept = {("snat", "172.16.0.100", logical) for logical in ("10.70.0.0/24", "10.70.0.10", "192.0.2.9")}
    for key in (*kept, ("dnat_and_snat", "172.16.0.101", "10.70.0.99")):
        put_nat(cluster, "blue", *key)
    cluster.start()
    cluster.run()  # marks the rows
    cluster.run()
    assert rows(cluster, "NAT", "blue") == kept


@pytest.mark.parametrize("deleted", [True, False], ids=["deleted", "its target is gone"])
def test_the_rows_of_a_rule_that_no_longer_applies_go(deleted):
    cluster = tenant(eip("e", 20))
    put_nat(cluster, "blue", "snat", "172.16.0.20", "10.71.0.0/24")
    vips = {"172.16.0.20:8080": "10.70.0.99:80"}
    cluster.memory.put("Load_Balancer", name="d", protocol="tcp", vips=vips, external_ids=VENDOR)
    status = {"ready": True, "vpc": "blue", "v4Eip": "172.16.0.20"}
    cluster.apply(
        merged(snat("s", "e", vpcSubnet="gone"), {**FINALIZED, "status": {**status, "v4IpCidr": "10.71.0.0/24"}}),
        merged(dnat("d", "e", target="gone.app"), {**FINALIZED, "status": {**status, "v4Ip": "10.70.0.99"}}),
    )
    if deleted:
        cluster.delete("OvnSnatRule", "s").delete("OvnDnatRule", "d")
    cluster.start()
    cluster.run()  # marks the rows
    cluster.run()
    assert rows(cluster, "NAT", "blue") == set()
    assert ("Load_Balancer", "d") not in cluster.memory.row_keys()
    assert [key in cluster.api.objects for key in (("OvnSnatRule", "s"), ("OvnDnatRule", "d"))] == [not deleted] * 2
