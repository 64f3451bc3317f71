"""Real Neutron and the controller share OVN's databases."""

from __future__ import annotations

import asyncio
import json

import pytest
import pytest_asyncio
from cluster_harness import settle
from ovnbridge_lab.neutron import running

from tests.support import neutron as openstack
from tests.support.commands import command, only_network
from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource
from tests.support.relay import Proxy
from tests.support.waiting import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.timeout(1800),
    openstack.needs_neutron,
]
PATIENCE = 300


class DistantDatabase(Proxy):
    """Delays the replies, as a network does.

    The maintenance worker requests a lock in one thread, and reads the reply in another. It drops a reply that comes
    before the first thread has noted the request, and then writes nothing.
    """

    async def _replies(self, reader, writer):
        while data := await reader.read(1 << 20):
            await asyncio.sleep(0.1)
            writer.write(data)
        writer.close()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with chart_lab(nodes=1, controller_args=["--enable-external-vpc"]) as lab:
        await apply(lab, custom_resource("ProviderNetwork", "net1", defaultInterface="eth1"))
        await lab.vsctl("node1", "set", "Open_vSwitch", ".", "external_ids:ovn-cms-options=enable-chassis-as-gw")
        yield lab


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def northbound(lab, tmp_path_factory):
    socket = lab.remote.paths.central / "run" / "ovnnb_db.sock"
    async with DistantDatabase(tmp_path_factory.mktemp("nb") / "nb.sock", socket, records=False) as proxy:
        yield proxy.remote


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def neutron(lab, northbound, tmp_path_factory):
    settings = {
        "ovn": {"ovn_nb_connection": northbound, "ovn_sb_connection": lab.options.remotes(6642)},
        "ml2_type_vlan": {"network_vlan_ranges": "net1"},
    }
    prefix = await only_network(lab, "central")
    async with running(tmp_path_factory.mktemp("neutron"), prefix, settings) as neutron:
        yield neutron


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def tenant(lab, neutron):
    """A router of Neutron with a virtual machine, and the guide's Subnet and pod."""
    tenant = await openstack.create_tenant(neutron)
    await openstack.boot_machine(lab, neutron, tenant, "node1")
    await lab.apply(openstack.example_for(tenant))
    await lab.wait_pods("hybrid", PATIENCE)
    return tenant


async def uuids(lab, table, *conditions):
    return set((await lab.nbctl("--bare", "--columns=_uuid", "find", table, *conditions)).split())


async def findings(lab):
    report = await command(lab, "doctor", "--output=json")
    assert report.stdout, report.stderr
    return json.loads(report.stdout)["findings"]


async def test_a_pod_reaches_a_machine(lab, tenant):
    await openstack.pod_reaches_machine(lab)


async def test_neutron_manages_the_gateway_and_the_interfaces_of_a_router_with_a_subnet(lab, neutron, tenant):
    second = await openstack.add_network(neutron, tenant.router, "10.63.0.0/24")
    provider = {"provider:network_type": "vlan", "provider:physical_network": "net1"}
    external = await neutron.create("network", {"router:external": True, **provider})
    addresses = {"ip_version": 4, "cidr": "198.51.100.0/24", "enable_dhcp": False}
    await neutron.create("subnet", {"network_id": external["id"], **addresses})
    gateway = {"external_gateway_info": {"network_id": external["id"]}}
    await neutron.request("PUT", f"routers/{tenant.router}", {"router": gateway})

    async def groups_exist():
        names = (await lab.nbctl("--bare", "--columns=name", "list", "HA_Chassis_Group")).split()
        return {f"neutron-{tenant.network}", f"neutron-{second.network}"} <= set(names)

    await until(groups_exist, "an HA_Chassis_Group for each of the router's networks", PATIENCE)
    await neutron.request("PUT", f"routers/{tenant.router}/remove_router_interface", {"subnet_id": second.subnet})
    await neutron.request("PUT", f"routers/{tenant.router}", {"router": {"external_gateway_info": {}}})
    await openstack.pod_reaches_machine(lab)
    assert " ERROR neutron" not in neutron.log("api")
    assert " ERROR ovsdbapp" not in neutron.log("api")


async def test_the_doctor_names_the_setting_that_the_maintenance_worker_changes(lab, neutron, tenant):
    async def has_run():
        options = await lab.nbctl("get", "NB_Global", ".", "options")
        return "ignore_lsp_down" in options and "bfd-mult" in options

    await neutron.start_maintenance()
    await until(has_run, "Neutron's options in NB_Global", PATIENCE)
    await settle(lab)
    actions = [finding["action"] for finding in await findings(lab) if finding["check"] == "neutron-setting"]
    assert any("ignore_lsp_down = true" in action for action in actions)
    await openstack.pod_reaches_machine(lab)


async def test_a_repair_finds_neutrons_rows_intact_and_the_controller_restores_its_acls(lab, neutron, tenant):
    acl = {"action": "drop", "direction": "to-lport", "priority": 1500, "match": "ip4.src == 10.16.0.99"}
    await lab.kubectl("patch", "subnet", "ovn-default", "--type=merge", "-p", json.dumps({"spec": {"acls": [acl]}}))
    await settle(lab)
    tables = ("Logical_Switch", "Logical_Switch_Port", "Logical_Router", "Logical_Router_Port", "Port_Group")
    before = [await uuids(lab, table) for table in tables]

    log = await neutron.synchronise("repair")

    assert "Removing ACLs from OVN from Logical Switch ovn-default" in log, "the guide's warning is outdated"
    assert "found in Neutron but not in OVN" not in log
    await until(lambda: uuids(lab, "ACL", 'match="ip4.src == 10.16.0.99"'), "the Subnet's ACL", PATIENCE)
    assert [await uuids(lab, table) for table in tables] == before
    await openstack.pod_reaches_machine(lab)
