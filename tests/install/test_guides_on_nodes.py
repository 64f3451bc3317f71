"""Runs the commands of each page of the manual on real nodes, with the installed image and chart, and kube-proxy."""

from __future__ import annotations

import pytest
import pytest_asyncio
from install_harness import IMAGE
from installed_cluster import installed_cluster
from multus import BINARIES

from tests.support.manual_pages import PAGES, ROOT, applied, commands
from tests.support.manual_shell import check

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(1200),
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
    pytest.mark.skipif(BINARIES is None, reason="no Multus: kubernetes/build.sh multus"),
]

CANNOT_RUN = {
    "evpn": "it needs a lab with a leaf, which test_evpn_on_nodes.py has",
}
"""The pages that cannot run on these nodes, with the reason."""
VALUES = {
    "bgp": {"ovnbridge.speaker": ["--cluster-as=65000", "--neighbor-as=65001", "--neighbor-address=172.30.0.1"]},
    "domain-names": {"func.ENABLE_ANP": True, "func.ENABLE_DNS_NAME_RESOLVER": True},
    "flow-records": {"ovnbridge.flowRecords": "all"},
    "tutorial": {"ovnbridge.flowRecords": "all"},
}
"""The chart values that a page tells its reader to set."""
ON_A_CLUSTER = {
    "ovnbridge lab node central -- ovn-nbctl": "kubectl ko nbctl",
    "ovnbridge lab node central -- curl -s 127.0.0.1": "ovnbridge lab node central -- curl -s 172.30.0.101",
}
"""A lab runs the databases and the controller on the machine `central`. The chart runs them on node1."""
LAB_COMMANDS = ("ovnbridge lab examples", "ovnbridge lab up", "ovnbridge lab down")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster():
    async with installed_cluster("guides") as cluster:
        await cluster.lab.kubectl("label", "node", "--all", "ovn.kubernetes.io/bgp=true")
        yield cluster


def on_a_cluster(command):
    text = command.text
    for in_lab, replacement in ON_A_CLUSTER.items():
        text = text.replace(in_lab, replacement)
    return command._replace(text=text)


async def remove_objects(cluster, page):
    """Delete what a page has left. The CRDs of other projects stay."""
    files = [f"-f {example}" for example in dict.fromkeys(applied(page)) if not example.stem.endswith("-crd")]
    await cluster.output(f"kubectl delete --ignore-not-found --timeout=120s {' '.join(files)}")
    await cluster.output("kubectl label node --all ovn.kubernetes.io/external-gw-")


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
async def test_the_commands_print_what_the_page_shows(cluster, page):
    if page.stem in CANNOT_RUN:
        pytest.skip(CANNOT_RUN[page.stem])
    await cluster.configure(VALUES.get(page.stem, {}))
    try:
        for command in commands(page):
            if not command.text.startswith(LAB_COMMANDS):
                await check(cluster.shell, on_a_cluster(command), cluster.settle)
    finally:
        await remove_objects(cluster, page)


async def test_iptables_save_lists_the_rules_of_the_nat_gateways_guide(cluster):
    """The guide's own commands do not include this one, which needs the image."""
    page = ROOT / "docs/guide/nat-gateway.md"
    await cluster.configure({})
    try:
        for command in list(commands(page))[:4]:
            await check(cluster.shell, command, cluster.settle)
        rules = await cluster.output("kubectl exec -n kube-system vpc-nat-gw-shop-0 -- sh -c 'iptables-save -t nat'")
        assert "-A SHARED_DNAT -d 172.31.0.210/32 -p tcp -m tcp --dport 8080 -j DNAT" in rules
    finally:
        await remove_objects(cluster, page)
