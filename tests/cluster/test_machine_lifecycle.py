"""Virtual machines stop, start and change behind the webhook. The lab simulates KubeVirt.

The first seven cases check what Kube-OVN's end-to-end suite `kubevirt` requires, and then send packets.
"""

from __future__ import annotations

import ipaddress
import itertools
import json
import shutil
from pathlib import Path

import pytest
import pytest_asyncio
from cluster_harness import discover_crds
from machines import BRIDGE, MANAGED_TAP, POD_NETWORK, attachment, defined, definition, multus, subnet_named
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubevirt.launcher import netns_of
from ovnbridge_lab.kubevirt.objects import clone, install
from ovnbridge_lab.kubevirt.traffic import watched

from ovnbridge.model.resource import POD, VIRTUAL_MACHINE
from tests.support.labs import chart_lab
from tests.support.manifests import apply, ovn, pod
from tests.support.waiting import until

pytestmark = [
    pytest.mark.features,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not shutil.which("busybox"), reason="needs busybox-static"),
]
NUMBERS = itertools.count(1)
NETWORKS = "k8s.v1.cni.cncf.io/networks"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with chart_lab(nodes=2) as lab:
        await lab.apply(Path(__file__).parents[2] / "examples/multus-lab-crd.yaml")
        await install(lab, restart=True)
        await discover_crds(lab)
        await apply(lab, pod("client", "node2"))
        await lab.wait_pods(timeout=120)
        yield lab


@pytest_asyncio.fixture(loop_scope="module")
async def namespace(lab):
    name = f"machines-{next(NUMBERS)}"
    await apply(lab, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
    return name


def new_cidr():
    return f"10.80.{next(NUMBERS)}.0/24"


async def new_attachment(lab, namespace, **spec):
    """Create an attachment with a pod on node2 in it. Both have the returned name."""
    name = f"net-{next(NUMBERS)}"
    await apply(lab, *attachment(name, namespace, new_cidr(), **spec))
    await apply(lab, pod(name, "node2", {NETWORKS: name}, namespace=namespace))
    await ready(lab, namespace, name)
    return name


async def ready(lab, namespace, name):
    await lab.kubectl("-n", namespace, "wait", "--for=condition=Ready", "--timeout=100s", "pod", name, timeout=130)


async def bind_new_subnet(lab, namespace):
    """Bind a Subnet with the namespace's name to it, and return its CIDR."""
    cidr = new_cidr()
    await apply(lab, subnet_named(namespace, cidrBlock=cidr, namespaces=[namespace]))

    async def is_bound():
        return cidr in await lab.kubectl("get", "namespace", namespace, "-o", "jsonpath={.metadata.annotations}")

    await until(is_bound, timeout=60)
    return cidr


async def lease(lab, machine, network=""):
    """Return the spec of a machine's IP object in the pod network or an attachment, or None."""
    name = f"{machine.name}.{machine.namespace}" + (f".{network}.{machine.namespace}.ovn" if network else "")
    text = await lab.kubectl("get", "ip", name, "--ignore-not-found", "-o", "json")
    return json.loads(text)["spec"] if text.strip() else None


async def released(lab, machine, network=""):
    async def is_gone():
        return await lease(lab, machine, network) is None

    await until(is_gone, "the IP object is deleted", timeout=60)


async def answers(lab, address, client="client", namespace="default"):
    """Require a ping reply and a TCP echo from the guest."""
    async with watched(await netns_of(lab, namespace, client), address) as traffic:
        pass
    assert traffic.broken == ""


async def start(machine, node="node1"):
    await machine.start(node)
    annotated = [machine.launcher.annotation(name) for name in ("allocated", "routed", "virtualmachine")]
    assert annotated == ["true", "true", machine.name]


async def edit_template(lab, machine, template):
    await (await lab.client()).patch(VIRTUAL_MACHINE, machine.namespace, machine.name, {"spec": {"template": template}})


async def starts_in(lab, machine, cidr):
    await start(machine)
    assert ipaddress.ip_address(machine.address) in ipaddress.ip_network(cidr)
    port = f"{machine.name}.{machine.namespace}"
    assert (await lab.nbctl("get", "Logical_Switch_Port", port, "external_ids:ls")).strip('"\n') == machine.namespace
    await answers(lab, machine.address)


async def test_a_machine_keeps_its_address_when_its_launcher_is_deleted(lab, namespace):
    async with defined(lab, definition(namespace=namespace)) as machine:
        await start(machine)
        before = machine.address
        await lab.kubectl("-n", namespace, "delete", "pod", machine.launcher.name)
        await machine.stop()  # KubeVirt replaces the failed instance.
        await start(machine, "node2")
        assert machine.address == before
        await answers(lab, before)
    await released(lab, machine)


async def test_a_machine_keeps_its_ip_object_through_a_restart(lab, namespace):
    """The machine has a static address, so the webhook must recognise each of its pods."""
    volumes = [{"name": "root", "dataVolume": {"name": "root"}}]
    manifest = definition(ovn(ip_address="10.16.7.11"), namespace=namespace, volumes=volumes)
    async with defined(lab, manifest) as machine:
        await start(machine)
        await machine.stop()
        before = await lease(lab, machine)
        await start(machine)
        assert (await lease(lab, machine), machine.address) == (before, "10.16.7.11")
        await answers(lab, "10.16.7.11")


async def test_a_machine_follows_a_subnet_that_was_bound_while_it_ran(lab, namespace):
    async with defined(lab, definition(namespace=namespace)) as machine:
        await start(machine)
        cidr = await bind_new_subnet(lab, namespace)
        await answers(lab, machine.address)
        await machine.stop()
        await released(lab, machine)
        await starts_in(lab, machine, cidr)


@pytest.mark.parametrize("deletes_ip_object", [False, True])
async def test_a_machine_follows_a_subnet_that_was_bound_while_it_was_stopped(lab, namespace, deletes_ip_object):
    async with defined(lab, definition(namespace=namespace)) as machine:
        await start(machine)
        await machine.stop()
        assert (await lease(lab, machine))["subnet"] == "ovn-default"
        if deletes_ip_object:
            await lab.kubectl("delete", "ip", f"{machine.name}.{namespace}")
        await starts_in(lab, machine, await bind_new_subnet(lab, namespace))


async def test_a_machine_keeps_the_address_of_an_attachment_when_its_launcher_is_deleted(lab, namespace):
    network = await new_attachment(lab, namespace)
    async with defined(lab, definition(namespace=namespace, x=POD_NETWORK, y=multus(network))) as machine:
        await start(machine)
        before = machine.address_of("y")
        await lab.kubectl("-n", namespace, "delete", "pod", machine.launcher.name)
        await machine.stop()
        await start(machine)
        assert machine.address_of("y") == before
        await answers(lab, before, network, namespace)


async def test_a_machine_with_another_attachment_releases_only_the_old_ones_address(lab, namespace):
    old, new = await new_attachment(lab, namespace), await new_attachment(lab, namespace)
    async with defined(lab, definition(namespace=namespace, x=POD_NETWORK, y=multus(old))) as machine:
        await start(machine)
        before = machine.address
        await machine.stop()
        networks = [{"name": "x", **POD_NETWORK}, {"name": "y", **multus(new)}]
        await edit_template(lab, machine, {"spec": {"networks": networks}})
        await start(machine)
        await released(lab, machine, old)
        assert (machine.address, machine.address_of("y")) == (before, (await lease(lab, machine, new))["ipAddress"])
        await answers(lab, machine.address_of("y"), new, namespace)


async def test_a_connection_survives_the_plugging_and_unplugging_of_another_interface(lab, namespace):
    network = await new_attachment(lab, namespace)
    client = await netns_of(lab, namespace, network)
    async with defined(lab, definition(namespace=namespace, x=POD_NETWORK, one=multus(network))) as machine:
        await start(machine)
        machine.migrates_on_update = True
        first = machine.address_of("one")
        async with watched(client, first) as traffic:
            await machine.plug({"name": "two", **BRIDGE}, {"name": "two", **multus(network)})
        assert machine.launcher.node == "node2"
        assert (traffic.broken, machine.address_of("one")) == ("", first)
        second = machine.address_of("two")
        async with watched(client, second) as traffic:
            await machine.unplug("one")
            await released(lab, machine, network)
        assert machine.launcher.node == "node1"
        assert (traffic.broken, machine.address_of("two")) == ("", second)


async def test_a_running_guest_works_in_another_attachment_after_its_migration(lab, namespace):
    old, new = [await new_attachment(lab, namespace, enableDHCP=True) for _ in range(2)]
    async with defined(
        lab, definition(namespace=namespace, interface=MANAGED_TAP, x=multus(old, default=True))
    ) as machine:
        await start(machine)
        await machine.attach("x", new)
        await lab.settle()
        await answers(lab, machine.address, old, namespace)
        await machine.migrate("node2")
        await released(lab, machine, old)
        await machine.guest.renew()
        await answers(lab, machine.address, new, namespace)
        selector = f"--field-selector=reason=MACAddressMismatch,involvedObject.name={machine.name}"
        assert not await lab.kubectl("get", "-n", namespace, "events", selector, "-o=name")


async def test_a_guest_on_a_default_network_from_multus_keeps_its_address_with_another_mac_address(lab, namespace):
    network = await new_attachment(lab, namespace, enableDHCP=True)
    interface = {**MANAGED_TAP, "macAddress": "02:aa:00:00:00:07"}
    manifest = definition(namespace=namespace, interface=interface, x=multus(network, default=True))
    async with defined(lab, manifest) as machine:
        await start(machine)
        before = machine.address
        await answers(lab, before, network, namespace)
        await machine.stop()
        interfaces = [{"name": "x", **MANAGED_TAP, "macAddress": "02:aa:00:00:00:08"}]
        await edit_template(lab, machine, {"spec": {"domain": {"devices": {"interfaces": interfaces}}}})
        await start(machine)
        assert (machine.address, machine.launcher.annotation("mac_address")) == (before, "02:aa:00:00:00:08")
        await lab.exec(network, "ip", "neighbour", "flush", "all", namespace=namespace)
        await answers(lab, before, network, namespace)


@pytest.mark.slow
async def test_a_clone_starts_only_without_the_originals_static_address(lab, namespace):
    manifest = definition(ovn(ip_address="10.16.7.12"), namespace=namespace)
    async with defined(lab, manifest) as original:
        await start(original)
        async with watched(await netns_of(lab, "default", "client"), original.address) as traffic:
            async with defined(lab, clone(manifest, "exact")) as exact:
                with pytest.raises(LabError, match=f"held by ip {original.name}.{namespace}"):
                    await exact.start("node1")
            async with defined(lab, clone(manifest, "filtered", ["*", "!ovn.kubernetes.io/*"])) as filtered:
                await start(filtered)
                assert filtered.address != original.address
                await answers(lab, filtered.address)
        assert traffic.broken == ""


@pytest.mark.slow
async def test_a_pod_with_a_machines_name_waits_until_the_machine_is_deleted(lab, namespace):
    async def is_refused():
        return "already used by virtual machine" in await lab.kubectl("-n", namespace, "get", "events")

    async with defined(lab, definition(namespace=namespace)) as machine:
        await start(machine)
        async with watched(await netns_of(lab, "default", "client"), machine.address) as traffic:
            await apply(lab, pod(machine.name, "node1", namespace=namespace))
            await until(is_refused, timeout=60)
        assert traffic.broken == ""
    await ready(lab, namespace, machine.name)


@pytest.mark.slow
async def test_finished_launchers_and_volume_pods_leave_the_rate_limit(lab, namespace):
    async def limit():
        query = ("--bare", "--columns=name", "find", "Interface", f"external_ids:iface-id={machine.name}.{namespace}")
        link = (await lab.vsctl("node1", *query)).strip()
        return (await lab.node_exec("node1", "tc", "qdisc", "show", "dev", link)).stdout

    async def has_limit(rate):
        return f"rate {rate}Mbit" in await limit()

    async def annotate(name, rate):
        await lab.kubectl("-n", namespace, "annotate", "--overwrite", "pod", name, f"{annotation}={rate}")

    annotation = "ovn.kubernetes.io/ingress_rate"
    volumes = [{"name": "data", "dataVolume": {"name": "data", "hotpluggable": True}}]
    async with defined(lab, definition({annotation: "5"}, namespace=namespace, volumes=volumes)) as machine:
        await start(machine)
        finished = machine.launcher.name
        await machine.migrate("node2")
        await machine.migrate("node1")
        await annotate(machine.launcher.name, 100)
        await until(lambda: has_limit(100), timeout=60)
        await annotate(finished, 7)
        # The agent has handled that edit when it has connected a later pod.
        await apply(lab, pod("later", "node1", namespace=namespace))
        await ready(lab, namespace, "later")
        assert await has_limit(100)


@pytest.mark.slow
async def test_a_pod_that_is_restored_beside_its_original_gets_another_address(lab, namespace):
    original = await (await lab.client()).get(POD, "default", "client")
    await apply(lab, pod("client", "node1", original["metadata"]["annotations"], namespace=namespace))
    await ready(lab, namespace, "client")
    copy = await (await lab.client()).get(POD, namespace, "client")
    assert copy["status"]["podIP"] != original["status"]["podIP"]
    await lab.exec("client", "ping", "-c1", "-w8", original["status"]["podIP"], namespace=namespace)
