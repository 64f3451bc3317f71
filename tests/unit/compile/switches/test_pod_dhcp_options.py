"""A pod's DHCP options reach OVN only as constants. The valid ones are examples of ovn-nb(5)."""

from __future__ import annotations

import pytest

from ovnbridge.compile.bounds import list_faults
from ovnbridge.model import dhcp_options
from tests.support.cluster import subnet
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
