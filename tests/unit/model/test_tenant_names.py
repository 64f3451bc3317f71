"""Text for people calls a generated object by its TenantNetwork, and leaves alone what someone may copy."""

from types import SimpleNamespace

import pytest

from ovnbridge.console import names
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.tenant_names import for_people, generated, path_of
from ovnbridge.model.tenant_objects import OWNER, SUBNET_NAME, subnet_name, vpc_name

VPC, SUBNET = vpc_name("team/main"), subnet_name("team/main", "apps")


@pytest.mark.parametrize("path", ["team/main", "a-b/c", "a/b-c", "a-b/c-d/e-f", "a--b/c"])
def test_the_hash_says_where_the_slashes_are(path):
    assert path_of(generated(path)) == path


def test_a_shortened_name_needs_its_object_and_a_copy_of_that_does_not_count():
    network = f"{'n' * 40}/main"
    name = subnet_name(network, "apps")
    subnet = SimpleNamespace(metadata=ObjectMeta(annotations={OWNER: network, SUBNET_NAME: "apps"}))
    assert (path_of(name), path_of(name, lambda *_: subnet)) == ("", f"{network}/apps")
    assert path_of("tn-copy-aaaaaaaaaa", lambda *_: subnet) == ""


def test_prose_is_changed():
    assert for_people(f"subnet {SUBNET}, in vpc {VPC}.") == "subnet team/main/apps, in vpc team/main."


@pytest.mark.parametrize(
    "text",
    [
        f"run `ovnbridge explain vpc {VPC}`",
        f"kubectl annotate vpc {VPC} a=b",
        f'inport == "{VPC}"',
        f"logical_switch={SUBNET}",
        f"pod evil/{VPC}",
        f"pod {VPC}/web",
        f"{VPC}-{SUBNET}",
        "tn-team-main-aaaaaaaaaa",
    ],
)
def test_commands_matches_and_other_names_stay(text):
    assert for_people(text) == text


@pytest.mark.parametrize("typed", ["ovn-cluster", "", "a/b/c/d"])
def test_only_a_path_is_translated(typed):
    assert generated(typed) == typed


def test_the_consoles_page_gets_the_paths_and_a_program_gets_a_map():
    body = f'{{"items":[{{"id":"Vpc {VPC}"}}],"manifest":"a: {VPC}"}}'.encode()
    for_page, for_program = (names.in_answer(body, lambda *_: None, for_page=one).decode() for one in (True, False))
    assert for_page == f'{{"items":[{{"id":"Vpc team/main"}}],"manifest":"a: {VPC}"}}'
    assert for_program == f'{body.decode()[:-1]},"tenantNetworks":{{"{VPC}":"team/main"}}}}'
