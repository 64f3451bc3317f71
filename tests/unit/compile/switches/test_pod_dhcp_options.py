"""The DHCP options of pods and subnets reach OVN only as constants. The valid ones are examples of ovn-nb(5)."""

from __future__ import annotations

import subprocess

import pytest

from ovnbridge.compile.bounds import list_faults
from ovnbridge.engine.items import Event
from ovnbridge.model import dhcp_options
from tests.support.admission import rejected, review, validator_of
from tests.support.cluster import settled, subnet
from tests.support.trace import at, cluster_of, needs_ovn

ACTIONS = 'mtu=1); outport = "victim"; output; reg0[3] = put_dhcp_opts(offerip = 1.1.1.1'


def faults(version, text):
    return [fault.message for fault in list_faults({f"dhcp-v{version}-options": text}, "ovn")]


@pytest.mark.parametrize(
    ("version", "text"),
    [
        (4, "lease_time=3600, router=10.0.0.1,server_mac=0a:00:00:00:00:01,dns_server={8.8.8.8;8.8.4.4}"),
        (4, "classless_static_route={30.0.0.0/24,10.0.0.4, 0.0.0.0/0,10.0.0.1}"),
        (
            4,
            'tftp_server=10.0.0.10,bootfile_name="https://a.example/boot;1",domain_search_list={"a.example,b.example"}',
        ),
        (4, 'tftp_server="tftp.example"'),
        (6, 'dns_server={aef0::1;aef0::2},dhcpv6_stateless=true,domain_search="a.example"'),
    ],
)
def test_valid_options_are_accepted(version, text):
    assert dhcp_options.parsed(text)
    assert faults(version, text) == []


@pytest.mark.parametrize(
    ("version", "text", "words"),
    [
        (6, "router=10.0.0.1", "no DHCPv6 option"),
        (4, "mtu = 1); drop; (=1", "mtu must be a number"),
        (4, "mtu); drop; a(b=1", "no DHCPv4 option"),
        (4, ACTIONS, "mtu must be a number"),
        (4, 'hostname="a"); drop; ("', "double quotes"),
        (4, 'hostname="a\\"', "double quotes"),
        (4, "hostname=web", "double quotes"),
        (4, "dns_server={}", "several in braces"),
        (6, "dns_server=fe80::1%)drop(", "several in braces"),
    ],
)
def test_any_other_option_is_an_error(version, text, words):
    (message,) = faults(version, text)
    assert words in message


@needs_ovn
def test_a_running_pod_keeps_its_valid_options_and_adds_no_action(ovn):
    def with_options(text):
        return at("own", "s", "10.17.0.12", **{"dhcp-v4-options": text})

    cluster = cluster_of(ovn, subnet("s", cidrBlock="10.17.0.0/24"), with_options("lease_time=7"))
    annotations = {"ovn.kubernetes.io/dhcp-v4-options": f"lease_time=8,{ACTIONS}"}
    (key,) = (key for kind, key in cluster.api.objects if kind == "Pod")
    cluster.api.patch("Pod", key, {"metadata": {"annotations": annotations}})
    cluster.run()
    offers = [flow["actions"] for flow in ovn.flows("s") if "put_dhcp_opts" in flow["actions"]]
    assert offers
    assert all("lease_time = 8" in actions and "victim" not in actions for actions in offers)


def subnet_with(**fields):
    return subnet("s", cidrBlock="10.17.0.0/24,fd17::/64", enableDHCP=True, enableIPv6RA=True, **fields)


def subnet_faults(cluster):
    events = [item for item in cluster.state.reactor.items("Subnet", "s") if isinstance(item, Event)]
    return [fault for event in events for fault in event.faults]


@pytest.mark.parametrize(
    ("field", "text", "words"),
    [
        ("dhcpV4Options", ACTIONS, "mtu must be a number"),
        ("dhcpV6Options", "router=10.0.0.1", "no DHCPv6 option"),
        ("ipv6RAConfigs", "rdnss=fd00::1); drop; (", "rdnss must be an IPv6 address"),
        ("ipv6RAConfigs", "rdnss=fe80::1%)drop(", "rdnss must be an IPv6 address"),
        ("ipv6RAConfigs", 'dnssl=a"); drop; ("', "without quotes"),
        ("ipv6RAConfigs", "route_info=HIGH-fd00::/64\\", "without quotes"),
        ("ipv6RAConfigs", "router_preference=high", "HIGH, MEDIUM or LOW"),
        ("ipv6RAConfigs", "address_mode=stateful", "slaac"),
        ("ipv6RAConfigs", "max_interval=4s", "a number"),
        ("ipv6RAConfigs", "sendPeriodic=true", "no option of OVN"),
    ],
)
def test_a_subnet_reports_an_invalid_option(field, text, words):
    (fault,) = subnet_faults(settled(subnet_with(**{field: text})))
    assert fault.field == f"spec.{field}"
    assert words in fault.message


def test_the_webhook_rejects_a_subnet_with_an_invalid_option():
    created = subnet_with(dhcpV4Options="hostname=web")
    rejected(review(validator_of(), "CREATE", created), "spec.dhcpV4Options", "double quotes")


def test_options_that_a_subnet_does_not_use_are_no_error():
    unused = subnet("s", cidrBlock="10.17.0.0/24", dhcpV4Options="a=b", ipv6RAConfigs="a=b")
    assert subnet_faults(settled(unused)) == []


@needs_ovn
def test_a_subnet_keeps_its_valid_options_and_adds_no_action(ovn):
    network = subnet_with(
        dhcpV4Options=f"lease_time=8,{ACTIONS}",
        dhcpV6Options='dns_server=fd00::53,domain_search="a"); outport = "victim"; output; b("',
        ipv6RAConfigs='address_mode=slaac,dnssl=a"); outport = "victim"; output; b(",rdnss=fd00::54',
    )
    cluster_of(ovn, network, at("own", "s", "10.17.0.12,fd17::12"))
    actions = "\n".join(flow["actions"] for name in ("s", "ovn-cluster") for flow in ovn.flows(name))
    assert "victim" not in actions
    assert [kept for kept in ("lease_time = 8", "fd00::53", "rdnss = fd00::54") if kept not in actions] == []


@needs_ovn
def test_a_subnet_may_have_what_ovn_parses(ovn):
    network = subnet_with(
        dhcpV4Options=r'bootfile_name="boot\\x64\\a.com",wpad="\n",domain_search_list={"a.example","b.example"}',
        ipv6RAConfigs="address_mode=slaac,router_preference=LOW,route_info=HIGH-aef1::/48,dnssl=a.example,mtu=1300",
    )
    cluster = cluster_of(ovn, network, at("own", "s", "10.17.0.12,fd17::12"))
    assert subnet_faults(cluster) == []
    trace = ("ovn-trace", f"--db={ovn.southbound_remote}", "s", 'inport == "own.app"')
    assert "parsing actions failed" not in subprocess.run(trace, capture_output=True, text=True, check=True).stderr
