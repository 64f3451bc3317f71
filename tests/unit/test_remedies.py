"""Each remedy in the tables of limits and unsupported settings has a test with packets, if it changes an object."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
KNOWN_FAULT = "the_remedy_ends_a_known_fault"
MIGRATION = "a_centralized_gateway_or_a_forward_rule_keeps_outside_connections_in_a_migration"
TESTS = {
    "Isolate the VPCs": "a_host_of_the_external_network_cannot_route_into_a_vpc",
    "Delete one of the rules": KNOWN_FAULT,
    "Add the outside networks": "a_private_subnet_reaches_the_outside_networks_that_it_allows",
    "Recreate the pods": "overlay_and_underlay_reach_each_other",
    "Divide the namespaces": "a_private_subnet",
    "Use exec probes": "a_probe_of_a_custom_vpcs_pod_reaches_no_other_network",
    "Let the controller choose": "a_pod_that_meets_its_address_and_probe_port_on_its_node_gets_another_address",
    "Use an OvnFip of type: centralized": KNOWN_FAULT,
    "Use a floating IP of type: distributed": KNOWN_FAULT,
    "Use another EIP": KNOWN_FAULT,
    "give the pod an SNAT rule": "an_snat_rule_leads_the_fragments_of_a_forwarded_port_out_of_the_default_vpc",
    "Use distributed floating IPs": "a_distributed_floating_ip_works_on_a_node_outside_the_group",
    "NAT gateway with two replicas": "connections_survive_a_lost_node_without_the_controller_and_the_agents",
    "use a centralized gateway": MIGRATION,
    "Add a forward rule": MIGRATION,
    "Set type: centralized": "the_type_of_a_floating_ip_is_edited_in_place",
    "Use pods in a distributed subnet": "a_local_node_port_serves_pods_with_another_way_out",
    "Publish the pods": "load_balancer_rules_and_services_on_an_eip",
    "Set it to 2": "the_number_of_replicas_can_change",
    "Set replicas to 2": "the_number_of_replicas_can_change",
    "Delete the Deployment": "deleting_the_deployment_of_kube_ovn_gives_a_gateway_its_own_replicas",
    "Delete the gateway's Deployment": "a_takeover_routes_to_the_pods_that_another_controller_started",
    "Set enableExternal and enableBfd": "ecmp_uses_the_nodes_that_answer_bfd",
    "run BFD with each other": "replicas_take_over_from_a_silent_one_without_the_controller",
    "ovnbridge.io/router-nodes": "a_router_port_on_one_node_uses_its_mac_address_on_one_switch_port",
    "spec.policyRoutes": "routes_redirect",
    "Set bfdId": "a_static_route_is_used_while_its_session_is_up",
    "add allow-stateless entries": "a_service_answers_although_a_stateless_acl_matches_its_replies",
    "Set a traffic policy": "inside_the_policy_local_means_the_same_node",
}
"""By some words of the remedy."""
WITHOUT_AN_OBJECT = re.compile(
    "Remove the |Enable the admission|Add a source route|Connect |Lower the sender|Choose the moment|Start the|Wait "
    "|Do so |Route through|Let the pod use|Find such|Send datagrams|Give requests|Take over|Migrate within|Check that"
    "|Configure them|Upgrade to OVN 26|Set that flag|Size nf_conntrack_max|Use vtysh"
)
"""The beginnings of remedies that remove a setting without effect, or that change a host or a client."""


def remedies():
    for page in ("limits", "unsupported", "userspace-datapath"):
        text = (ROOT / "docs/reference" / f"{page}.md").read_text().replace("`", "")
        text = re.sub(r"\[(.*?)\]\(.*?\)", r"\1", text)
        for table in re.findall(r"(?:^\|.*\n)+", text, re.M):
            heading, _, *rows = (line.split("|") for line in table.splitlines())
            yield from (row[heading.index(" what to do ")].strip() for row in rows)


def test_each_remedy_is_listed():
    untested = [remedy for remedy in remedies() if not any(words in remedy for words in TESTS)]
    assert [remedy for remedy in untested if not WITHOUT_AN_OBJECT.match(remedy)] == []
    assert [words for words in TESTS if words not in "\n".join(remedies())] == []


def test_each_listed_test_exists():
    folders = ("cluster", "combinations", "gateways", "nat")
    source = "".join(path.read_text() for folder in folders for path in (ROOT / "tests" / folder).glob("test_*.py"))
    assert [name for name in TESTS.values() if f"def test_{name}(" not in source] == []
