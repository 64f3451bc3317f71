"""Gateways that release 0.2.0 has started keep their pods and connections under today's controller and agents."""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.support.gateway_lab import DUAL_STACK, OUTSIDE, open_connections, seen
from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource, ovn, pod
from tests.support.nat_gateway_lab import INNER, ROOT, SHARED, cut_off, dual_stack_example, install_multus, nodes, ready
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

RELEASE = "e32779c2"
_HOOK = """
import os, sys
release = os.path.join(os.path.dirname(__file__), "in-use")
roles = {f"--role={role}" for role in ("controller", "cni", "nat-gateway", "egress-gateway")}
if roles.intersection(sys.orig_argv) and os.path.exists(release):
    sys.path.insert(0, os.path.realpath(release))
    # The lab passes today's chart defaults. The release has no layout "auto", and its default is "standard".
    sys.argv[:] = [word for word in sys.argv if word != "--nb-layout=auto"]
    # In a guest, the lab also lengthens an interval that the release does not have.
    sys.argv[:] = [word for word in sys.argv if not word.startswith("--gateway-retry-interval=")]
    import ovnbridge
"""


@pytest.fixture
def release(monkeypatch):
    """Return a link to the release. While it exists, the roles that start run the release's code."""
    with tempfile.TemporaryDirectory(dir=ROOT / "build") as name:  # The lab's pods have a /tmp of their own.
        directory = Path(name)
        files = subprocess.run(
            ["git", "archive", "--prefix=source/", RELEASE, "ovnbridge"], cwd=ROOT, check=True, capture_output=True
        )
        subprocess.run(["tar", "-x", "-C", directory], input=files.stdout, check=True)
        (directory / "source/build").symlink_to(ROOT / "build")  # the CNI plug-in
        (directory / "sitecustomize.py").write_text(_HOOK)
        command = shlex.join(["env", f"PYTHONPATH={directory}", sys.executable, "-m", "ovnbridge"])
        (directory / "ovnbridge").write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        (directory / "ovnbridge").chmod(0o755)
        (directory / "in-use").symlink_to("source")
        monkeypatch.setenv("PYTHONPATH", name, prepend=os.pathsep)
        monkeypatch.setenv("PATH", name, prepend=os.pathsep)
        yield directory / "in-use"


async def gateway_pods(lab):
    """Return the UID and the restarts of each gateway pod, by name."""
    pods = json.loads(await lab.kubectl("get", "pods", "-n", "kube-system", "-o", "json"))["items"]
    return {
        obj["metadata"]["name"]: (obj["metadata"]["uid"], obj["status"]["containerStatuses"][0]["restartCount"])
        for obj in pods
    }


async def replicas_with_old_rules(lab):
    table = ("nft", "list", "table", "inet", "ovnbridge-nat")
    listings = [await lab.exec(f"vpc-nat-gw-shop-{number}", *table, namespace="kube-system") for number in (0, 1)]
    return sum("direct_ip" not in listing.stdout for listing in listings)


async def has_no_old_rules(lab):
    return await replicas_with_old_rules(lab) == 0


async def test_connections_survive_the_upgrade_and_a_failover_between_the_releases(release):
    objects = dual_stack_example("macvlan")
    (nat_spec,) = (obj["spec"] for obj in objects if obj["kind"] == "VpcNatGateway")
    nat_spec |= {"replicas": 2, "selector": ["gateway: true"]}
    egress = custom_resource(
        "VpcEgressGateway",
        "out",
        externalSubnet="uplink",
        replicas=2,
        selectors=[{"podSelector": {"matchLabels": {"egress": "out"}}}],
        bfd={"enabled": True},
    )
    egress["metadata"]["namespace"] = "kube-system"
    async with chart_lab(nodes=3, network=DUAL_STACK) as lab:
        await install_multus(lab)
        await lab.kubectl("label", "node", "node1", "node2", "gateway=true")
        for space in ("default", "kube-system"):
            await lab.kubectl("label", "namespace", space, "ovnbridge.io/network-admin=true")
        web = pod("web", "node3", ovn(ip_address=INNER["web"]), subnet="shop-lan")
        await apply(lab, *objects, egress, web, pod("chosen", "node3", labels={"egress": "out"}))
        await lab.wait_pods("default")
        await ready(lab)
        await lab.kubectl(
            "wait", "--for=condition=Ready", "--timeout=120s", "-n", "kube-system", "veg/out", timeout=130
        )
        assert (await seen(lab, "chosen")).startswith("172.31.0.")
        before = await gateway_pods(lab)
        assert await replicas_with_old_rules(lab) == 2
        (egress_pod, _) = (name for name in before if name.startswith("out-"))
        assert "1004:" not in (await lab.exec(egress_pod, "ip", "rule", namespace="kube-system")).stdout
        clients = ("web", 8080, OUTSIDE), ("outside", 81, SHARED)
        async with open_connections(lab, ("web", "outside"), *clients) as through_nat:
            async with open_connections(lab, (), ("chosen", 8080, OUTSIDE)) as through_egress:
                release.unlink()
                for name in ("controller", *(f"cni-{node}" for node in lab.node_names)):
                    await lab.component(name).restart()
                    await through_nat()
                    await through_egress()
                await apply(lab, custom_resource("IptablesSnatRule", "new", eip="shop", internalCIDR="10.70.1.0/24"))
                await ready(lab)
                assert await replicas_with_old_rules(lab) <= 1  # A rule is ready when the active replica has it.
                await until(lambda: has_no_old_rules(lab), "the standby's agent applies the rules")
                await through_nat()
                await through_egress()
                assert await gateway_pods(lab) == before

            # A standby of today's release takes over from the released replica.
            active, standby = await nodes(lab)
            on_standby = f"--field-selector=spec.nodeName={standby}"
            await lab.kubectl("delete", "pod", "-n", "kube-system", "-l", "app=vpc-nat-gw-shop", on_standby)

            async def has_new_standby():
                shown = await lab.kubectl("get", "pod", "-n", "kube-system", on_standby, "-o", "json")
                return "vpc_nat_gw_init" in shown

            await until(has_new_standby, timeout=120)
            await ready(lab)
            async with cut_off(lab, active, "eth0", "eth1"):
                await through_nat()
