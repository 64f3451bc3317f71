"""Tenant networks with the real controller: under kills, and before their CRDs are installed."""

from __future__ import annotations

import asyncio
import ipaddress
import os
import random

import pytest
import yaml

from tests.faults.commands import command
from tests.faults.fork_server import ROOT
from tests.faults.harness import COMPARED, Harness, Patience
from tests.support.scenarios.tenant_networks import APPS, network, network_class, tenant

CRDS = ("apiextensions.k8s.io", "v1", "customresourcedefinitions")
ATTACHMENTS = "network-attachment-definitions"
KINDS = (
    *(("kubeovn.io", plural) for plural in ("vpcs", "subnets", "ips", "ovn-eips", "ovn-snat-rules")),
    ("ovnbridge.io", "tenantnetworks"),
    ("k8s.cni.cncf.io", ATTACHMENTS),
    ("", "namespaces"),
)


class Tenants(Harness):
    """Checks at every write to the API that no two generated Subnets overlap, and that no pod is in another's."""

    def __init__(self):
        super().__init__()
        self.prefixes = {}
        self.violations = []

    def _observe(self, collection, change):
        name = change.key[1]
        obj = change.new.decode() if change.new is not None else None
        if collection.plural == "subnets" and name.startswith("tn-"):
            before = self.prefixes.pop(name, None)
            if obj is None:
                return
            prefix = ipaddress.ip_network(obj["spec"]["cidrBlock"])
            if prefix != before:
                self.violations += [(name, other) for other, held in self.prefixes.items() if held.overlaps(prefix)]
            self.prefixes[name] = prefix
        elif collection.plural == "ips" and obj is not None:
            space = obj["spec"].get("namespace", "")
            if space.startswith("t") and not obj["spec"]["subnet"].startswith(f"tn-{space}-main-apps-"):
                self.violations.append((name, obj["spec"]["subnet"]))

    def order(self, space, *entries, **spec):
        self.create("", "v1", "namespaces", tenant(space))
        self.pod(space, "web", "node-1")
        self.create("ovnbridge.io", "v1alpha1", "tenantnetworks", network(f"{space}/main", *entries, **spec))

    def names(self):
        return {(plural, obj["metadata"]["name"]) for group, plural in KINDS for obj in self.objects(group, plural)}

    async def row_counts(self):
        return {table: len(rows) for table, rows in (await self.rows(*COMPARED, "NAT", "DHCP_Options")).items()}

    def end_terminating_pods(self):
        """Do what their kubelets would."""
        for pod in self.objects("", "pods"):
            if "deletionTimestamp" in pod["metadata"]:
                self.delete(pod["metadata"]["namespace"], pod["metadata"]["name"])

    async def wait_for(self, is_reached, what, seconds=240):
        patience = Patience(seconds)
        while not is_reached():
            assert not patience.over(), f"not reached: {what}\n{self._report()}"
            self._check_alive()
            self.end_terminating_pods()
            await asyncio.sleep(0.2)

    async def kill_until(self, is_reached, draw):
        """Kill the controller at random moments of its work, until a goal is reached or twelve kills have not."""
        for _ in range(12):
            await self.leading()
            self.end_terminating_pods()
            if is_reached():
                return
            await self.kill(draw.uniform(0.05, 1.5))


@pytest.mark.slow
@pytest.mark.timeout(900)
async def test_200_networks_come_and_go_while_the_controller_is_killed():
    seed = int(os.environ.get("OVNBRIDGE_SEED") or random.randrange(1 << 32))
    print(f"OVNBRIDGE_SEED={seed}")
    draw = random.Random(seed)
    async with Tenants() as harness:
        harness.create(*CRDS, yaml.safe_load((ROOT / "examples/multus-lab-crd.yaml").read_text()))
        harness.subnet("external", "172.31.0.0/22")
        harness.create("ovnbridge.io", "v1alpha1", "networkclasses", network_class())
        await harness.kill(0)  # The next controller finds the CRD of Multus at once.
        await harness.settle()
        names, rows = harness.names(), await harness.row_counts()

        def order(numbers):
            for number in numbers:
                entry = {**APPS, "prefixLength": draw.choice([22, 24, 27])}
                harness.order(f"t{number}", entry, {"name": "db"}, egress=draw.choice(["None", "Dedicated"]))

        def delete(numbers):
            for number in numbers:
                harness._delete("", "v1", "namespaces", "", f"t{number}", None)

        def all_run():
            return len(harness.prefixes) == 400 and sum(name.startswith("web.") for name in harness.leases()) == 200

        order(range(200))
        await harness.kill_until(all_run, draw)
        await harness.wait_for(all_run, "each network has its subnets and its pod")
        kills_while_creating = harness.kills - 1
        # The prefixes of the deleted networks go to further ones, which are deleted while they are being created.
        delete(range(200))
        order(range(200, 250))
        await harness.kill_until(lambda: any(name.startswith("tn-t200-") for name in harness.prefixes), draw)
        delete(range(200, 250))
        await harness.kill_until(lambda: harness.names() == names, draw)
        await harness.wait_for(lambda: harness.names() == names, "no object is left")
        await harness.settle()
        patience = Patience()
        while await harness.row_counts() != rows and not patience.over():
            await asyncio.sleep(0.2)
        print(f"{kills_while_creating} kills while creating, {harness.kills - 1} in all")
        assert 0 < kills_while_creating < harness.kills - 1
        assert (harness.violations, await harness.row_counts()) == ([], rows)
        (network_class_now,) = harness.objects("ovnbridge.io", "networkclasses")
        assert network_class_now["status"]["pools"][0]["usedPercent"] == 0


@pytest.mark.features
async def test_the_controller_runs_without_the_crds_and_the_commands_know_the_kinds():
    async with Tenants() as harness:
        harness._end_controller()
        for plural in ("networkclasses", "nodemessages", "publicaddresses", "tenantnetworks", "tenantvpns"):
            harness._delete(*CRDS, "", f"{plural}.ovnbridge.io", None)

        def groups():
            return {crd["spec"]["group"] for crd in harness.objects(CRDS[0], CRDS[2])}

        await harness.wait_for(lambda: groups() == {"kubeovn.io"}, "the CRDs of ovnbridge.io are gone", 40)
        harness.start()
        harness.pod("a", "p", "node-1")
        await harness.settle()

        for plural in ("networkclasses", "nodemessages", "publicaddresses", "tenantnetworks", "tenantvpns"):
            harness.create(*CRDS, yaml.safe_load((ROOT / f"manifests/crds/{plural}.yaml").read_text()))
        small = network_class(pools=[{"cidr": "10.128.0.0/24"}], egressModes=None, externalSubnet=None)
        harness.create("ovnbridge.io", "v1alpha1", "networkclasses", small)
        harness.order("t1")
        await harness.kill(0)  # A running controller would look for the CRDs only after 30 s.

        def available():
            (found,) = harness.objects("ovnbridge.io", "tenantnetworks")
            return [subnet["availableIPs"] for subnet in found.get("status", {}).get("subnets", ())]

        await harness.wait_for(lambda: available() == [252], "the status counts the pod", 40)
        _, explained, errors = await command(harness, "explain", "tnet", "t1/main")
        assert "10.128.0.0/24, 252 free" in str(explained), errors
