"""The labels and selectors that would keep the next installation from finding its pods."""

from __future__ import annotations

from ovnbridge.model.resource import POD, SERVICE
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import labels_of
from ovnbridge.operations.installation.hand_over import HandOver
from tests.support.installations import pod, thing, workload


async def hand_over(cluster):
    return HandOver(cluster, await parts.find(cluster), cluster.report)


async def test_the_next_daemon_set_does_not_take_the_old_switch_pods_for_current(cluster):
    labels = {"app": "ovs-ovn", "pod-template-generation": "1"}
    await cluster.store(workload("DaemonSet", "ovs-ovn"), pod("ovs-ovn", metadata={"labels": labels}))
    await (await hand_over(cluster)).stop_databases()
    assert labels_of(await cluster.find(POD, "ovs-ovn-n1")) == {"app": "ovs-ovn"}


async def test_a_service_of_the_second_chart_selects_by_app_and_another_stays(cluster):
    of_v2 = {"app.kubernetes.io/name": "ovn-central", "app.kubernetes.io/part-of": "kube-ovn", "ovn-nb-leader": "true"}
    selectors = {"ovn-nb": of_v2, "ovn-sb": {"app": "other"}}
    for name, selector in selectors.items():
        await cluster.store(thing("v1", "Service", name, spec={"selector": selector, "ports": [{"port": 6641}]}))
    await (await hand_over(cluster)).select_by_app()
    found = [(await cluster.find(SERVICE, name))["spec"]["selector"] for name in selectors]
    assert found == [{"app": "ovn-central", "ovn-nb-leader": "true"}, {"app": "other"}]
