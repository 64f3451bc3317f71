"""Installations of Kube-OVN and the recorded cluster, for the tests of `migrate` and `uninstall --keep-pods`."""

from __future__ import annotations

import copy
import functools
import gzip
import json
import string
import subprocess
import tempfile
from pathlib import Path

import pytest
import yaml

from ovnbridge.operations.installation.parts import minor_of
from ovnbridge.operations.installation.wire_rows import children, elements, entries, ids_of
from ovnbridge.ovsdb.log import read_log, standalone_record
from tests.support import kube_ovn_crds
from tests.support.chart import HELM, ROOT
from tests.support.reference import REFERENCE_FILES

RECORDED = ROOT / "tests" / "data" / "kube-ovn-cluster"
RECORDED_1_14 = RECORDED.with_name("kube-ovn-1.14")
NB_SCHEMA = "/usr/share/ovn/ovn-nb.ovsschema"
MEMBERS = {"node1": "172.30.0.101", "node2": "172.30.0.102"}
CHARTS = (
    *(f"1.{minor}-kube-ovn" for minor in range(12, 18)),
    *(f"1.{minor}-kube-ovn-v2" for minor in range(14, 18)),
)
CUSTOM_KINDS = (
    *("Vpc", "ProviderNetwork", "Vlan", "Subnet", "IP", "IPPool", "Vip", "SecurityGroup"),
    *("OvnEip", "OvnFip", "OvnSnatRule", "OvnDnatRule", "SwitchLBRule"),
)


def load(text):
    return [document for document in yaml.load_all(text, yaml.CSafeLoader) if document]


@functools.cache
def published_definitions(version):
    """The CRDs of a release by name, from Kube-OVN's own files."""
    file = REFERENCE_FILES / ("kube-ovn-crds.yaml" if minor_of(version) >= 17 else f"crds/{version}.yaml")
    return {crd["metadata"]["name"]: crd for crd in kube_ovn_crds.published(file).values()}


def chart_objects(name, namespace="kube-system"):
    """What a chart installs. The file may have the CRDs' metadata only. Its workloads lack probes and mounts."""
    file = REFERENCE_FILES / "installations" / f"{name}.yaml"
    if not file.exists():
        pytest.fail(f"{file} is missing: CONTRIBUTING.md says how to render it from Kube-OVN's chart")
    text = file.read_text()
    objects = load(text.replace("kube-system", namespace).replace(MEMBERS["node1"], ",".join(MEMBERS.values())))
    for one in objects:
        if one["kind"] == "CustomResourceDefinition" and "versions" not in one.get("spec", {}):
            one["spec"] = copy.deepcopy(published_definitions(name[:4])[one["metadata"]["name"]]["spec"])
        elif one["kind"] == "Job":
            one["spec"]["template"]["spec"].setdefault("restartPolicy", "Never")
        elif one["kind"] == "RoleBinding" and one["roleRef"]["name"].startswith("extension-"):
            one["metadata"]["namespace"] = "kube-system"
    return objects


def described_objects(version="1.17.0", namespace="kube-system"):
    """An installation that was written from a description, so that the short tests need no other project's file."""
    folder = ROOT / "tests" / "install" / "kube_ovn"
    variables = {"IMAGE": f"registry.example/kube-ovn:v{version}", "MEMBERS": ",".join(MEMBERS.values())}
    text = string.Template((folder / "workloads.yaml").read_text()).safe_substitute(variables)
    objects = json.loads(json.dumps([*load((folder / "rbac.yaml").read_text())[0]["items"], *load(text)[0]["objects"]]))
    for account in [one for one in objects if one["kind"] == "ServiceAccount"]:
        name = account["metadata"]["name"]
        account["automountServiceAccountToken"] = False
        objects.append(binding(name, f"system:{name}", name, namespace))
    for one in objects:
        if not one["kind"].startswith("Cluster"):
            one["metadata"]["namespace"] = namespace
        if one["kind"] in ("Deployment", "DaemonSet"):  # Each of Kube-OVN's installers sets a limit.
            one["spec"]["template"]["spec"]["containers"][0]["resources"] = {"limits": {"memory": "200Mi"}}
    return [*kube_ovn_crds.of_release(minor_of(version)), *objects]


def custom_kind(group, kind):
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    spec = {"group": group, "scope": "Namespaced", "names": {"plural": plural, "kind": kind}, "versions": versions}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}"},
        "spec": spec,
    }


def binding(name, role, account, namespace):
    return {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRoleBinding",
        "metadata": {"name": name},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role},
        "subjects": [{"kind": "ServiceAccount", "name": account, "namespace": namespace}],
    }


def workload(kind, name, image, labels, namespace, **pod):
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "one", "image": image}], **pod}}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    if kind == "CronJob":
        template["spec"]["restartPolicy"] = "Never"
        spec = {"schedule": "0 0 1 1 *", "jobTemplate": {"spec": {"template": template}}}
    group = "batch" if kind == "CronJob" else "apps"
    return {"apiVersion": f"{group}/v1", "kind": kind, "metadata": {"name": name, "namespace": namespace}, "spec": spec}


def cozystack_webhook(namespace):
    """Cozystack's own webhook has the name of Kube-OVN's, and a Helm release of its own."""
    name = "kube-ovn-webhook"
    labels = {"app": name}
    metadata = {"name": name, "namespace": namespace}
    image = "registry.example/cozystack/kubeovn-webhook:v1.6.0"
    return [
        workload("Deployment", name, image, labels, namespace, serviceAccountName=name),
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": dict(metadata)},
        {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": metadata,
            "spec": {"selector": labels, "ports": [{"port": 443}]},
        },
        binding(name, "view", name, namespace),
    ]


def genestack_backup(namespace):
    """Genestack's job runs `kubectl exec` and `kubectl cp` as Kube-OVN's ServiceAccount."""
    image = "registry.example/ovn-backup:1"
    return [workload("CronJob", "ovn-snapshot-cron", image, {"app": "backup"}, namespace, serviceAccountName="ovn")]


def helm(kubeconfig, namespace, *words):
    command = [HELM, *words, f"--kubeconfig={kubeconfig}", f"--namespace={namespace}"]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=240)
    assert done.returncode == 0, done.stderr
    return done.stdout


def install_release(kubeconfig, namespace, name, objects, directory: Path):
    """Install objects as a Helm release."""
    chart = directory / f"chart-{name}"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text(yaml.safe_dump({"apiVersion": "v2", "name": name, "version": "1.0.0"}))
    (chart / "objects.yaml").write_text("\n---\n".join(map(json.dumps, objects)))
    (chart / "templates" / "all.yaml").write_text('{{ .Files.Get "objects.yaml" }}')
    helm(kubeconfig, namespace, "install", name, chart, "--set=origin=test")


def recording(version):
    return RECORDED if minor_of(version) >= 15 else RECORDED_1_14


def recorded_dump(version="1.17"):
    return gzip.decompress((recording(version) / "objects.json.gz").read_bytes())


def recorded_objects(*kinds, version="1.17"):
    """The recorded objects of some kinds, without what belongs to the API server that they were read from."""
    objects = json.loads(recorded_dump(version))["items"]
    kept = ("name", "namespace", "labels", "annotations", "finalizers")
    return [
        {**one, "metadata": {key: value for key, value in one["metadata"].items() if key in kept}}
        for kind in kinds
        for one in objects
        if one["kind"] == kind and "deletionTimestamp" not in one["metadata"]
    ]


async def store(cluster, manifest):
    """Create an object, with its status."""
    await cluster.put(manifest)
    if manifest.get("status") and manifest["kind"] not in ("Namespace", "Service", "Vip"):
        resource = await cluster.resource_of(manifest)
        place = (resource, manifest["metadata"].get("namespace", ""), manifest["metadata"]["name"])
        await cluster.connection.patch(*place, {"status": manifest["status"]}, subresource="status")


def recorded_southbound(version="1.17"):
    return gzip.decompress((recording(version) / "sb.db.gz").read_bytes())


def converted(database, schema):
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "db").write_bytes(database)
        Path(directory, "schema").write_text(json.dumps(schema))
        subprocess.run(["ovsdb-tool", "compact", "db"], cwd=directory, check=True)
        subprocess.run(["ovsdb-tool", "convert", "db", "schema"], cwd=directory, check=True)
        return Path(directory, "db").read_bytes()


@functools.cache
def recorded_northbound(version="1.17"):
    """Earlier releases get the rows of 1.14: 1.13 in its own schema, and 1.12 in that of OVN 23.03."""
    content = (recording(version) / "nb.db").read_bytes()
    if minor_of(version) >= 14:
        return content
    if minor_of(version) == 13:
        return converted(content, read_log(running_1_13())[0])
    return converted(content, json.loads(gzip.decompress((RECORDED_1_14 / "nb-23.03.ovsschema.gz").read_bytes())))


def running_1_13():
    """NB of a running Kube-OVN 1.13.15, whose objects were not recorded."""
    return gzip.decompress((RECORDED_1_14 / "nb-1.13.db.gz").read_bytes())


def ipv4_northbound(version):
    """The NB of 1.17. For a release before 1.15, it lacks the marks that the upgrade to 1.15 adds."""
    content = (RECORDED / "nb.db").read_bytes()
    if int(version.split(".")[1]) >= 15:
        return content
    schema, tables = read_log(content)
    unmarked = (
        "ACL",
        "Address_Set",
        "Port_Group",
        "Load_Balancer",
        "Logical_Router_Port",
        "Logical_Router_Static_Route",
    )
    for table in (*unmarked, "NB_Global"):
        for row in tables[table].values():
            ids = row.get("external_ids", ["map", []])[1]
            row["external_ids"] = ["map", [pair for pair in ids if pair[0] not in ("vendor", "kube-ovn-version")]]
    return standalone_record(schema) + standalone_record(tables)


def policy_commands(northbound):
    """Yield the arguments of ovn-nbctl that write the recorded rows of policies and nodes, the ACLs last."""
    tables = read_log(northbound)[1]

    def of_policies(table):
        return [row for row in tables[table].values() if ids_of(row).keys() & {"np", "anp", "banp"}]

    def marks(row):
        return [f"external_ids:{key}={json.dumps(value)}" for key, value in ids_of(row).items()]

    groups = [group for group in of_policies("Port_Group") if elements(group.get("acls"))]
    for table, rows in (("Address_Set", of_policies("Address_Set")), ("Port_Group", groups)):
        yield [word for row in rows for word in ("--", "--if-exists", "destroy", table, row["name"])]
        for row in rows:
            hosts = [f"addresses={json.dumps(elements(row.get('addresses')))}"] if table == "Address_Set" else []
            yield ["create", table, f"name={row['name']}", *hosts, *marks(row)]
    for group in groups:
        ports = [port["name"] for _, port in children(tables, group, "ports", "Logical_Switch_Port")]
        ports = [name for name in ports if not name.endswith(".kube-system")]  # The tests do not run those pods.
        words = ["pg-set-ports", group["name"], *ports] if ports else []
        for number, (_, acl) in enumerate(children(tables, group, "acls", "ACL")):
            columns = [
                f"{name}={json.dumps(acl[name])}"
                for name in ("direction", "priority", "match", "action", "tier")
                if acl.get(name)
            ]
            options = [f"options:{key}={value}" for key, value in entries(acl, "options").items()]
            words += ["--", f"--id=@acl{number}", "create", "ACL", *columns, *options, *marks(acl)]
            words += ["--", "add", "Port_Group", group["name"], "acls", f"@acl{number}"]
        yield words
