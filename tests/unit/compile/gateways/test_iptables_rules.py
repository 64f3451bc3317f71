"""IptablesEIP, the three kinds of rules, and QoSPolicy: what the node agent receives, and what users see."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from ovnbridge.engine.items import Event
from ovnbridge.model.nat_gateway import BINDING, REPORTS, Limit, Report, Translation, encode, fingerprint, plan_digest
from tests.support.cluster import Cluster, Json, key_of, merged, subnet, underlay, vpc
from tests.support.everything import made
from tests.support.scenarios import nat as ovn_nat
from tests.support.scenarios.nat_gateways import (
    POD,
    applied,
    dnat,
    edit,
    eip,
    fip,
    problem,
    running,
    seen,
    snat,
    start_pod,
)

EIP, DNAT, POLICY = ("IptablesEIP", "e"), ("IptablesDnatRule", "d"), ("QoSPolicy", "q")
E = eip(v4ip="198.51.100.7", v6ip="2001:db8::7")
WEB = Translation("dnat", "198.51.100.7", "10.0.1.5", "tcp", 80, 8080)


def status(cluster: Cluster, kind: str, name: str) -> Json:
    return {key: value for key, value in cluster.get(kind, name)["status"].items() if value and key != "conditions"}


def warned(cluster: Cluster, kind: str, name: str) -> str:
    return " ".join(one.message for one in cluster.state.reactor.items(kind, name) if isinstance(one, Event))


def test_statuses_labels_and_translations_in_both_families() -> None:
    cluster = running(
        E, eip("e2"), dnat(), snat(internalCIDR="10.0.1.9/24,fd01::/64"), fip(eip="e2", internalIp="fd01::5")
    )
    assert set(applied(cluster).translations) == {
        WEB,
        Translation("snat", "198.51.100.7", "10.0.1.0/24"),
        Translation("snat", "2001:db8::7", "fd01::/64"),
        Translation("fip", cluster.get("IptablesEIP", "e2")["spec"]["v6ip"], "fd01::5"),
    }
    assert status(cluster, *EIP) == {"ready": True, "ip": "198.51.100.7", "nat": "dnat,snat"}
    assert status(cluster, *DNAT) == {
        "ready": True,
        "v4ip": "198.51.100.7",
        "v6ip": "2001:db8::7",
        "natGwDp": "g",
        "protocol": "tcp",
        "externalPort": "80",
        "internalIp": "10.0.1.5",
        "internalPort": "8080",
    }
    found = cluster.get(*EIP)
    assert (found["spec"]["externalSubnet"], found["spec"]["namespace"]) == ("wan", "kube-system")
    labels = {"vpc-nat-gw-name": "g", "subnet": "wan", "eip_v4_ip": "198.51.100.7", "eip_v6_ip": "2001-db8--7"}
    assert found["metadata"]["labels"] == {f"ovn.kubernetes.io/{name}": value for name, value in labels.items()}


def test_a_rule_is_ready_only_while_the_pod_has_it() -> None:
    cluster = running(E, snat())
    cluster.written.clear()
    cluster.apply(dnat()).run()
    assert "has not applied it yet" in problem(cluster, *DNAT)
    applied(cluster)
    assert problem(cluster, *DNAT) == ""
    assert {key for key, _ in cluster.written} == {DNAT, EIP}
    assert "has not applied it yet" in problem(edit(cluster, *DNAT, internalPort="81"), *DNAT)
    cluster.delete(*POD).run()
    assert "is not running" in problem(cluster, "IptablesSnatRule", "s")
    assert "has not applied it yet" in problem(start_pod(cluster), "IptablesSnatRule", "s")
    applied(cluster)
    assert problem(cluster, "IptablesSnatRule", "s") == ""


def test_one_more_rule_recomputes_no_other_rule() -> None:
    def cost(count: int) -> int:
        cluster = running(E, *(dnat(f"r{n}", externalPort=str(1000 + n)) for n in range(count)))
        before = cluster.engine.evaluations
        applied(cluster.apply(dnat()))
        return cluster.engine.evaluations - before

    assert cost(40) == cost(2)


def test_a_rule_waits_for_its_eip() -> None:
    cluster = running(dnat())
    assert "IptablesEIP e does not exist" in problem(cluster, *DNAT)
    assert applied(cluster.apply(E)).translations == (WEB,)
    assert problem(cluster, *DNAT) == ""


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"internalIp": "10.0.1.5 }; flush ruleset"}, "write a unicast address"),
        ({"internalIp": "127.0.0.1"}, "write a unicast address"),
        ({"protocol": "tcp accept"}, "write tcp or udp"),
        ({"externalPort": "0"}, "from 1 to 65535"),
        ({"internalPort": "65536"}, "from 1 to 65535"),
        ({"eip": "none"}, "does not exist"),
        ({"externalPort": "81"}, "IptablesDnatRule z uses tcp port 81"),
    ],
)
def test_after_an_invalid_edit_the_previous_translation_stays(change: Json, message: str) -> None:
    cluster = running(E, dnat(), dnat("z", externalPort="81"))
    before = applied(cluster)
    assert applied(edit(cluster, *DNAT, **change)) == before
    assert message in problem(cluster, *DNAT)
    assert "The previous translation stays in force" in warned(cluster, *DNAT)
    assert problem(cluster, "IptablesDnatRule", "z") == ""


def test_families_do_not_mix() -> None:
    other = subnet("v4", cidrBlock="203.0.113.0/24", provider="wan.kube-system")
    cluster = running(
        other, eip(externalSubnet="v4"), dnat(internalIp="fd01::5"), snat(internalCIDR="10.0.1.0/24,fd01::/64")
    )
    assert "use an EIP of the same family" in problem(cluster, *DNAT)
    assert applied(cluster).translations == (Translation("snat", "203.0.113.2", "10.0.1.0/24"),)
    (ready,) = cluster.get("IptablesSnatRule", "s")["status"]["conditions"]
    assert (ready["status"], ready["message"]) == (
        "True",
        "fd01::/64 is not translated, because the EIP has no IPv6 address",
    )


@pytest.mark.parametrize(
    ("first", "second", "both"),
    [
        (dnat("z"), dnat("a", internalIp="10.0.1.6"), False),
        (dnat("z"), dnat("a", protocol="udp"), True),
        (dnat("z"), dnat("a", internalIp="fd01::5"), True),
        (dnat("z", type="share"), dnat("a", internalIp="10.0.1.6", type="share"), True),
        (dnat("z", type="share"), dnat("a", internalIp="10.0.1.6"), False),
        (dnat("z"), fip("a"), True),
        (fip("z"), dnat("a"), True),
        (fip("z"), fip("a", internalIp="10.0.1.6"), False),
        (fip("z"), snat("a"), True),
        (snat("z"), dnat("a"), True),
    ],
)
def test_the_rule_in_force_keeps_its_address_or_port(first: Json, second: Json, both: bool) -> None:
    cluster = running(E, first)
    assert len(applied(cluster.apply(second)).translations) == 1 + both
    assert problem(cluster, *key_of(first)) == ""
    assert both or f"{first['kind']} z uses" in problem(cluster, *key_of(second))
    assert len(applied(cluster.delete(*key_of(first))).translations) == 1
    assert problem(cluster, *key_of(second)) == ""


def test_of_two_new_rules_only_one_reaches_the_agent() -> None:
    cluster = running(E, dnat(), dnat("later", internalIp="10.0.1.6"))
    assert applied(cluster).translations == (WEB,)
    assert not any(write.body.get("status", {}).get("v4ip") for key, write in cluster.written if key[1] == "later")


def test_an_eip_is_released_after_its_rules_and_after_the_pod_has_dropped_it() -> None:
    cluster = running(E, dnat())
    cluster.delete(*EIP).apply(eip("next", v4ip="198.51.100.7"))
    assert applied(cluster).translations == (WEB,)
    assert "in use by rule IptablesDnatRule d" in warned(cluster, *EIP)
    cluster.delete(*DNAT).run()
    assert "off the pod" in problem(cluster, *EIP)
    assert "already used" in problem(cluster, "IptablesEIP", "next")
    assert applied(cluster).addresses() == set()
    assert EIP not in cluster.api.objects
    assert status(cluster, "IptablesEIP", "next")["ip"] == "198.51.100.7"


def test_an_eip_is_released_after_its_gateway() -> None:
    cluster = running(E)
    cluster.delete("VpcNatGateway", "g").run()
    assert "VpcNatGateway g does not exist" in problem(cluster, *EIP)
    cluster.delete(*EIP).run()
    assert EIP not in cluster.api.objects


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"v4ip": "198.51.100.8"}, "v4ip cannot change"),
        ({"v6ip": "2001:db8::8"}, "v6ip cannot change"),
        ({"externalSubnet": "lan"}, "externalSubnet cannot change"),
        ({"natGwDp": "none"}, "VpcNatGateway none does not exist"),
    ],
)
def test_an_edited_eip_keeps_its_addresses(change: Json, message: str) -> None:
    cluster = running(E, dnat())
    before = applied(cluster)
    assert applied(edit(cluster, *EIP, **change)) == before
    assert message in problem(cluster, *EIP)


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"v4ip": "198.51.100.1"}, "is the gateway"),
        ({"v4ip": "192.0.2.1"}, "is not in cidrBlock"),
        ({"v6ip": "198.51.100.9"}, "not an IPv6 address"),
        ({"macAddress": "x"}, "not a MAC address"),
        ({"externalSubnet": "lan"}, "is not attached to subnet lan"),
        ({"natGwDp": ""}, "set natGwDp"),
    ],
)
def test_an_invalid_eip_gets_no_address(spec: Json, message: str) -> None:
    cluster = running(eip(**spec))
    assert message in problem(cluster, *EIP)
    assert message in warned(cluster, *EIP)
    assert applied(cluster).bindings == ()


def test_an_ipv6_address_in_another_notation_is_no_edit() -> None:
    assert problem(running(eip(v6ip="2001:db8:0:0::8")), *EIP) == ""


def test_a_copied_eip_does_not_share_the_address() -> None:
    cluster = running(E)
    copied = copy.deepcopy(cluster.get(*EIP))
    assert BINDING in copied["metadata"]["annotations"]
    assert len(applied(cluster.apply(merged(copied, {"metadata": {"name": "copy"}, "status": None}))).bindings) == 1
    assert "already used" in problem(cluster, "IptablesEIP", "copy")


def limit(**fields: Any) -> Json:
    return {"name": "r", "rateMax": "1.5", "direction": "egress", **fields}


def test_the_limits_of_an_eip_follow_its_policy_until_an_edit_is_invalid() -> None:
    policy = made(*POLICY, bindingType="EIP", bandwidthLimitRules=[limit(burstMax="2", priority=3)])
    cluster = running(policy, eip(qosPolicy="q"))
    assert applied(cluster).bindings[0].limits == (Limit(rate=1_500_000, burst=2 * 1048576, priority=3),)
    inbound = (Limit(rate=1_500_000, received=True),)
    assert (
        applied(edit(cluster, *POLICY, bandwidthLimitRules=[limit(direction="ingress")])).bindings[0].limits == inbound
    )
    for wrong in ({"rateMax": "0"}, {"direction": ""}, {"interface": "x"}, {"matchType": "ip", "matchValue": "src x"}):
        assert applied(edit(cluster, *POLICY, bandwidthLimitRules=[limit(**wrong)])).bindings[0].limits == inbound
        assert "rule 'r': set" in problem(cluster, *POLICY)
    cluster.apply(eip("a", qosPolicy="q")).delete(*POLICY).run()
    assert "is not shared, and e uses it" in problem(cluster, "IptablesEIP", "a")
    assert (status(cluster, *EIP)["qosPolicy"], "in use" in warned(cluster, *POLICY)) == ("q", True)
    for name in ("a", "e"):
        edit(cluster, "IptablesEIP", name, qosPolicy=None)
    assert {binding.limits for binding in applied(cluster).bindings} == {()}
    assert POLICY not in cluster.api.objects


def test_a_gateway_rule_without_an_interface_limits_net1_for_egress_and_eth0_for_ingress() -> None:
    matched = limit(name="c", direction="ingress", interface="net1", matchType="ip", matchValue="dst 198.51.100.9/24")
    rules = [limit(name="a"), limit(name="b", direction="ingress"), matched]
    cluster = running(made(*POLICY, bindingType="NATGW", shared=True, bandwidthLimitRules=rules), eip(qosPolicy="q"))
    assert applied(edit(cluster, "VpcNatGateway", "g", qosPolicy="q")).plan.limits == (
        Limit(rate=1_500_000),
        Limit(rate=1_500_000, received=True, inner=True),
        Limit(rate=1_500_000, received=True, side="daddr", cidr="198.51.100.0/24"),
    )
    assert "name one with bindingType EIP" in problem(cluster, *EIP)


def remark(cluster: Cluster, rule: Json) -> str:
    (ready,) = cluster.get(*key_of(rule))["status"]["conditions"]
    assert ready["status"] == "True"
    return ready.get("message", "")


@pytest.mark.parametrize(("port", "is_reported"), [("8080", True), ("8081", False)])
def test_a_port_that_ovn_forwards_too_is_reported(port: str, is_reported: bool) -> None:
    in_ovn = made("OvnDnatRule", "o", ovnEip="o", vpc="v", v4Ip="10.0.1.5", externalPort="80", internalPort=port)
    attached = (*ovn_nat.GATEWAYS, *underlay(), ovn_nat.EXTERNAL, vpc("v", enableExternal=True), ovn_nat.eip("o", 20))
    cluster = running(E, dnat()).apply(*attached, in_ovn)
    cluster.run()
    assert ("takes the replies from 10.0.1.5:8080" in remark(cluster, dnat())) == is_reported


def test_an_eip_shows_all_three_uses() -> None:
    assert running(E, dnat(), fip(), snat()).get(*EIP)["status"]["nat"] == "dnat,fip,snat"


@pytest.mark.parametrize(
    ("other", "words"),
    [
        (dnat("z"), "IptablesFIPRule f takes all traffic of 198.51.100.7"),
        (fip("z", eip="second"), "connections from 10.0.1.5 leave with the EIP of IptablesFIPRule f"),
        (snat("z", eip="second", internalCIDR="10.0.1.5"), "leave with the EIP of IptablesFIPRule f"),
        (dnat("z", eip="second"), ""),
        (fip("z", eip="second", internalIp="10.0.1.6"), ""),
        (snat("z", eip="second"), ""),
    ],
)
def test_a_rule_names_the_floating_ip_that_takes_its_traffic(other: Json, words: str) -> None:
    cluster = running(E, eip("second"), fip(), other)
    assert remark(cluster, fip()) == ""
    assert words in remark(cluster, other)
    assert bool(words) == bool(remark(cluster, other))


def report_outdated(cluster: Cluster, **lists: Any) -> None:
    """Report as an agent does whose digest lacks the latest changes."""
    plan = seen(cluster)[0].plan
    report = Report(pod=plan.pod, plan=plan_digest(plan), entries="outdated", **lists)
    cluster.api.patch("Node", "n-1", {"metadata": {"annotations": {REPORTS: encode({"g": report})}}})
    cluster.run()


def test_a_rule_is_ready_when_it_is_applied_while_others_keep_changing() -> None:
    cluster = running(E)
    cluster.apply(dnat(), dnat("later", externalPort="81")).run()
    report_outdated(cluster, applied=(fingerprint(WEB),))
    assert problem(cluster, *DNAT) == ""
    assert "has not applied it yet" in problem(cluster, "IptablesDnatRule", "later")
    report_outdated(cluster)
    assert problem(cluster, *DNAT) == ""
    edit(cluster, *DNAT, internalPort="9090")
    report_outdated(cluster, applied=(fingerprint(WEB),))
    assert "has not applied it yet" in problem(cluster, *DNAT)


def test_an_eip_is_deleted_when_both_addresses_are_released_while_others_keep_changing() -> None:
    cluster = running(E)
    cluster.delete(*EIP).run()
    report_outdated(cluster, released=("198.51.100.7",))
    assert EIP in cluster.api.objects
    report_outdated(cluster, released=("198.51.100.7", "2001:db8::7"))
    assert EIP not in cluster.api.objects
