"""After a rollback's changes, NB converts to each older schema, and has only options that Kube-OVN writes."""

import asyncio
import gzip
import json
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

import pytest

from ovnbridge.kube.connection import Connection
from ovnbridge.operations.installation import databases, own_options
from ovnbridge.operations.installation.cluster import Cluster
from ovnbridge.operations.installation.wire_rows import entries
from ovnbridge.operations.migration.rehearsal import rollback_changes
from ovnbridge.ovsdb.log import first_schema, read_log, standalone_record
from tests.support import kube_ovn, ovsdb
from tests.support.chart import ROOT
from tests.support.crds import crd_stream
from tests.support.waiting import until

pytestmark = pytest.mark.ovn
RELEASES = ("1.12", "1.14", "1.17")
EXAMPLES = ROOT / "examples"
TOGETHER = ("tutorial", "first-light", "tenant-network", "platform", "evpn", "nat-gateway", "submariner")
GROUPS = sorted({next(filter(path.stem.startswith, TOGETHER), path.name) for path in EXAMPLES.glob("*.yaml")})
NEUTRONS_ROUTER = "neutron-5f0c1c1e-7a55-4c0b-9d4e-3b6f8a21c7d0"
NOT_RECORDED = {"arp_proxy", "bfd-only", "route_table", "ecmp_symmetric_reply"}
"""Kube-OVN's options for features that neither recorded cluster used."""


def options_in(northbound):
    tables = read_log(northbound)[1]
    rows = [row for table in tables.keys() - {"NB_Global", "DHCP_Options"} for row in tables[table].values()]
    return {name for row in rows for column in ("options", "other_config") for name in entries(row, column)}


def rolled_back(northbound, release, directory):
    backup = kube_ovn.recorded_northbound(release)
    copy = directory / "copy.db"
    copy.write_bytes(northbound)
    for batch in databases.batches(rollback_changes(read_log(northbound)[1], backup)):
        request = json.dumps(["OVN_Northbound", *batch])
        databases.results_of(subprocess.check_output(["ovsdb-tool", "transact", copy, request]))
    return kube_ovn.converted(copy.read_bytes(), read_log(backup)[0])


def assert_fits_each_release(northbound, directory):
    known = NOT_RECORDED.union(*(options_in(kube_ovn.recorded_northbound(release)) for release in RELEASES))
    for release in RELEASES:
        converted = rolled_back(northbound, release, directory)
        assert options_in(converted) - known == set()
        assert b'"name":"cluster_access.' not in converted


def test_the_database_of_a_failed_rollback_converts(tmp_path):
    northbound = gzip.decompress((kube_ovn.RECORDED_1_14 / "nb-in-rollback.db.gz").read_bytes())
    with pytest.raises(subprocess.CalledProcessError):
        kube_ovn.converted(northbound, read_log(kube_ovn.recorded_northbound("1.14"))[0])
    assert {"requested-chassis", "gateway_mtu"} <= options_in(northbound)
    assert_fits_each_release(northbound, tmp_path)


def test_kube_ovns_own_options_stay():
    assert list(own_options.removed(read_log(kube_ovn.recorded_northbound())[1], {})) == []


def test_an_acl_whose_action_the_schema_lacks_goes_unless_it_is_another_programs(tmp_path):
    def passing(vendor):
        acl = next(iter(read_log(recorded)[1]["ACL"]))
        columns = {"action": "pass", "name": "passes", "external_ids": ["map", [["vendor", vendor]]]}
        return recorded + standalone_record({"ACL": {acl: columns}})

    recorded = kube_ovn.recorded_northbound()
    assert b"passes" not in rolled_back(passing("kube-ovn"), "1.12", tmp_path)
    with pytest.raises(subprocess.CalledProcessError):
        rolled_back(passing("other"), "1.12", tmp_path)


async def store_examples(api, group):
    needed = ["network-class.yaml"] if group in ("tenant-network", "platform") else []
    paths = [path for pattern in ("*-crd.yaml", *needed, f"{group}*") for path in sorted(EXAMPLES.glob(pattern))]
    objects = [*kube_ovn.load(crd_stream()), *kube_ovn.recorded_objects("Node")]
    objects += [manifest for path in paths for manifest in kube_ovn.load(path.read_text())]
    cluster = Cluster(await Connection.open(kubeconfig=api.kubeconfig()), "default")
    try:
        for manifest in sorted(objects, key=lambda manifest: manifest["kind"] != "Namespace"):
            if manifest["kind"] == "Pod":
                manifest["spec"]["nodeName"] = "node1"
            if namespace := manifest["metadata"].get("namespace"):
                space = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}
                await cluster.put(await cluster.current(space) or space)
            if not manifest["apiVersion"].startswith(("kubevirt.io", "metallb.io", "monitoring.coreos.com")):
                await kube_ovn.store(cluster, manifest)
    finally:
        await cluster.connection.close()


@pytest.mark.slow
@pytest.mark.parametrize("group", GROUPS)
async def test_the_rows_of_each_example_convert(api, tmp_path, group):
    async def is_written():
        plan = await asyncio.create_subprocess_exec(*program, "plan", *flags, stdout=subprocess.DEVNULL)
        return await plan.wait() == 0

    await store_examples(api, group)
    (tmp_path / "kubeconfig").write_text(json.dumps(api.kubeconfig()))
    program = (sys.executable, "-m", "ovnbridge")
    flags = [
        f"--kubeconfig={tmp_path / 'kubeconfig'}",
        "--pprof-port=0",
        "--vpc-source-routes=false",
        "--image=ovnbridge",
    ]
    flags += ["--port-security", "--flow-records=all", "--enable-anp", "--enable-lb-svc"]
    with ExitStack() as stack:
        sockets = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (sockets / "sb.db").write_bytes(kube_ovn.recorded_southbound())
        await asyncio.to_thread(subprocess.check_call, ["ovsdb-tool", "create", sockets / "nb.db", kube_ovn.NB_SCHEMA])
        servers = {kind: ovsdb.Server(sockets, sockets / f"{kind}.db", kind) for kind in ("nb", "sb")}
        for kind, server in servers.items():
            server.start()
            stack.callback(server.kill)
            flags.append(f"--ovn-{kind}-addr={server.remote}")
        ovsdb.nbctl(servers["nb"], "lr-add", NEUTRONS_ROUTER)
        controller = stack.enter_context(ovsdb.spawn(*program, "--role=controller", *flags))
        stack.callback(controller.kill)
        await until(is_written, "the controller's rows", 90)
        assert_fits_each_release((sockets / "nb.db").read_bytes(), tmp_path)
        await asyncio.to_thread(assert_southbound_fits_each_release, servers["nb"], sockets)


def assert_southbound_fits_each_release(northbound, directory):
    """The older ovn-northd replaces the logical flows and its list of DHCPv6 options before the conversion."""
    file = directory / "new-sb.db"
    subprocess.check_call(["ovsdb-tool", "create", file, str(kube_ovn.NB_SCHEMA).replace("ovn-nb", "ovn-sb")])
    with ExitStack() as stack:
        southbound = ovsdb.Server(directory, file, "new-sb")
        southbound.start()
        stack.callback(southbound.kill)
        remotes = (f"--ovnnb-db={northbound.remote}", f"--ovnsb-db={southbound.remote}")
        northd = stack.enter_context(ovsdb.spawn("ovn-northd", f"--unixctl={directory}/northd.ctl", *remotes))
        stack.callback(northd.kill)
        ovsdb.nbctl(northbound, "--wait=sb", "sync")
    deletions = [{"op": "delete", "table": table, "where": []} for table in ("Logical_Flow", "DHCPv6_Options")]
    subprocess.check_call(["ovsdb-tool", "transact", file, json.dumps(["OVN_Southbound", *deletions])])
    oldest = json.loads(gzip.decompress((kube_ovn.RECORDED_1_14 / "sb-23.03.ovsschema.gz").read_bytes()))
    for schema in (oldest, *(first_schema(kube_ovn.recorded_southbound(release)) for release in RELEASES[1:])):
        assert read_log(kube_ovn.converted(file.read_bytes(), schema))[1]["Port_Binding"]
