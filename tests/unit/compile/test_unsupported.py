"""Settings without effect are reported: at start for flags, on the object otherwise, and by `plan` and `doctor`."""

from __future__ import annotations

import functools
import json
import re
from importlib.metadata import entry_points
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from ovnbridge import cli
from ovnbridge.compile.options import TOPOLOGY_OFF, Options
from ovnbridge.engine.items import Event
from ovnbridge.engine.option import option_fields
from ovnbridge.features import FEATURES
from ovnbridge.model import unsupported
from ovnbridge.model.crd.core import Affinity, LabelSelector, Toleration
from ovnbridge.model.crd.kinds import KINDS
from ovnbridge.model.evpn import EVPN
from ovnbridge.model.unsupported import SETTINGS, Setting
from ovnbridge.roles import process
from tests.support import egress, fields
from tests.support.cluster import Cluster, Json, ip, key_of, merged, pod, settled, subnet, vpc
from tests.support.fields import BASE, BFD, S2, U2O, VIP, made
from tests.support.scenarios.services import service

ROOT = Path(__file__).parents[3]
OVN = "ovn.kubernetes.io"
OPTIONS = Options(vpc_source_routes=False, service_topology=TOPOLOGY_OFF, enable_anp=True)
EXTERNAL = merged(vpc("v1", enableExternal=True), {"metadata": {"labels": {f"{OVN}/vpc_external": "true"}}})


def obj(kind: str, name: str = "x", **parts: Any) -> Json:
    space = {"namespace": "app"} if kind in KINDS and KINDS[kind].resource.namespaced else {}
    return merged({"kind": kind, "metadata": {"name": name, **space}, "spec": {}}, parts)


def annotated(value: Json, name: str, text: str) -> Json:
    return merged(value, {"metadata": {"annotations": {f"{OVN}/{name}": text}}})


def routes(*given: Json, **spec: Any) -> Json:
    return vpc("v1", staticRoutes=[{"cidr": "10.9.0.0/24", "nextHopIP": "10.17.0.9", **one} for one in given], **spec)


EIP = obj("OvnEip", spec={"externalSubnet": "s2", "v4Ip": "10.18.0.9"})
GOING = {"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": ["kubeovn.io/kube-ovn-controller"]}}
RESERVED = merged(fields.RESERVED, {"spec": {"v4IpAddress": "10.18.0.7"}})
NETWORK = obj("ProviderNetwork", spec={"defaultInterface": "eth1"})
IN_FABRIC = {"metadata": {"annotations": {EVPN: "red"}}}
EXAMPLES: dict[tuple[str, str], tuple[Json, ...]] = {
    ("ConfigMap", "ovn-vpc-nat-config"): (
        obj("ConfigMap", "ovn-vpc-nat-config", metadata={"namespace": "kube-system"}, data={"apiNadProvider": "a"}),
    ),
    **{
        ("VpcNatGateway", f"spec.{name}"): (obj("VpcNatGateway", spec={name: value}),)
        for name, value in {
            "replicas": 3,
            "bfd": {"enabled": True},
        }.items()
    },
    ("VpcNatGateway", "spec.bgpSpeaker.extraArgs"): (
        obj("VpcNatGateway", spec={"bgpSpeaker": {"enabled": True, "extraArgs": ["-v=5"]}}),
    ),
    ("VpcNatGateway", "status.workload"): (
        {**obj("VpcNatGateway", spec={"replicas": 2}), "status": {"workload": {"kind": "Deployment"}}},
    ),
    ("OvnEip", "an empty spec.v4Ip"): (S2, made(EIP, v4Ip="")),
    ("OvnEip", "spec.type lsp"): (S2, made(EIP, type="lsp")),
    ("OvnEip", "metadata.finalizers"): (S2, merged(EIP, GOING)),
    **{
        ("Pod", f"{OVN}/{name}"): (annotated(pod("app/p", "n-1"), name, "172.16.0.9"),)
        for name in ("eip", "snat", "activation_strategy")
    },
    ("VirtualMachineInstance", "kubevirt.io/create-migration-target"): (
        obj(
            "VirtualMachineInstance",
            metadata={"namespace": "app", "annotations": {"kubevirt.io/create-migration-target": "true"}},
        ),
    ),
    ("Vpc", "spec.enableExternal"): (vpc("ovn-cluster", enableExternal=True),),
    ("Vpc", "spec.enableBfd"): (vpc("ovn-cluster", enableBfd=True),),
    ("VpcEgressGateway", "spec.bfd"): (
        egress.kube_ovn_deployment(merged(egress.gateway(), {"metadata": {"uid": f"uid-{len(BASE) + 2}"}})),
        egress.gateway(bfd={"enabled": True}),
    ),
    ("Vpc", "spec.bfdPort"): (vpc("v1", bfdPort=BFD),),
    ("Vpc", EVPN): (merged(vpc("v1"), IN_FABRIC),),
    ("Subnet", EVPN): (vpc("v1"), merged(made(S2, vpc="v1"), IN_FABRIC)),
    ("Vpc", f"{OVN}/vpc_external"): (EXTERNAL,),
    ("Vpc", "spec.staticRoutes.ecmpMode"): (routes({"ecmpMode": "ecmp_symmetric_reply"}),),
    ("Vpc", "several next hops in spec.staticRoutes"): (routes({}, {"nextHopIP": "10.17.0.8"}),),
    ("Vpc", "policySrc in spec.staticRoutes"): (
        routes({"policy": "policySrc", "routeTable": "t"}, {"cidr": "10.60.0.0/16", "routeTable": "t"}),
    ),
    ("Subnet", "spec.enableEcmp"): (vpc("v1"), made(S2, vpc="v1", enableEcmp=True)),
    ("Subnet", "spec.enableExternalLBAddress"): (made(S2, enableExternalLBAddress=True),),
    ("Subnet", "spec.u2oInterconnection or spec.logicalGateway"): (U2O,),
    ("Service", "spec.internalTrafficPolicy"): (service(internalTrafficPolicy="Local"),),
    **{("IP", f"spec.{n}"): (S2, made(RESERVED, **{n: ["a"]})) for n in ("attachSubnets", "attachIps", "attachMacs")},
    ("IP", "spec.containerID"): (S2, made(RESERVED, containerID="a")),
    ("Vip", "spec.attachSubnets"): (S2, made(VIP, attachSubnets=["a"])),
}


def warnings(cluster: Cluster, kind: str, key: str) -> list[str]:
    events = (item for item in cluster.state.reactor.items(kind, key) if isinstance(item, Event))
    return [event.message for event in events if (event.type, event.reason) == ("Warning", "NotSupported")]


def condition(cluster: Cluster, kind: str, key: str) -> Json | None:
    found = cluster.get(kind, key).get("status", {}).get("conditions") or ()
    return next((one for one in found if one["type"] == "Supported"), None)


@pytest.mark.parametrize("setting", [s for s in SETTINGS if not s.advisory], ids=lambda s: f"{s.kind} {s.name}")
def test_an_object_gets_an_event_and_a_condition(setting: Setting) -> None:
    objects = EXAMPLES[setting.kind, setting.name]
    cluster = settled(*BASE, *objects, options=OPTIONS)  # fails if the writes do not end
    cluster.state.world.put("Schema", "Logical_Router_Static_Route.selection_fields", False)  # as in OVN 23.03
    if setting.name == EVPN:
        cluster.state.world.put("NorthdRelease", "", (25, 9, 0))
    cluster.run()
    kind, key = key_of(objects[-1])
    assert warnings(cluster, kind, key) == [setting.message]
    has_status = kind in KINDS and "status" in KINDS[kind].type.__struct_fields__
    by_node = kind == "ProviderNetwork"  # each of its conditions is about one node
    if has_status and not by_node and "conditions" in fields.part(kind, "status").__struct_fields__:
        found = condition(cluster, kind, key)
        assert found is not None
        assert (found["status"], found["reason"], found["message"]) == ("False", "NotSupported", setting.message)


def test_supported_objects_get_no_warning() -> None:
    underlay = subnet("u", cidrBlock="10.19.0.0/24", vlan="v10")
    cluster = settled(*BASE, S2, underlay, VIP, EIP, routes({}), pod("app/p", "n-1"), service(), options=OPTIONS)
    assert [key for key in cluster.api.objects if warnings(cluster, *key) or condition(cluster, *key)] == []


@pytest.mark.parametrize(
    ("value", "field", "wrong"),
    [(S2, "enableExternalLBAddress", True), (vpc("v1"), "bfdPort", BFD)],
)
def test_the_condition_is_removed_with_the_setting(value: Json, field: str, wrong: Any) -> None:
    cluster = settled(*BASE, S2, made(value, **{field: wrong}))
    assert condition(cluster, *key_of(value)) is not None
    cluster.api.patch(*key_of(value), {"spec": {field: None}})
    cluster.run()
    assert condition(cluster, *key_of(value)) is None


# -- plan and doctor


def report(where: Path, capsys: pytest.CaptureFixture[str], *arguments: str) -> str:
    underlay = subnet("u", cidrBlock="10.19.0.0/24", vlan="v10")
    objects = [*BASE, ip("n-3", "join", "100.64.0.4"), underlay, vpc("a", bfdPort=BFD), vpc("b", bfdPort=BFD)]
    (where / "objects.json").write_text(json.dumps({"kind": "List", "items": objects}))
    (where / "nb").write_text(json.dumps({"NB_Global": [{"options": {"bcast_arp_req_flood": "false"}}]}))
    cli.main([*arguments, "--from-dir", str(where), "--nb", str(where / "nb")])
    return capsys.readouterr().out


def test_plan_lists_obstacles(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    flags = ("--enable-ovn-lb-prefer-local", "--ls-dnat-mod-dl-dst=false", "--worker-num=5")
    found = json.loads(report(tmp_path, capsys, "plan", "--output", "json", *flags))["summary"]["obstacles"]
    assert {(one["kind"], one["setting"], *one["objects"]) for one in found} == {
        ("flag", "--enable-ovn-lb-prefer-local"),
        ("Vpc", "spec.bfdPort", "a", "b"),
        ("Subnet", "spec.vlan", "u"),
        ("NB_Global", "options:bcast_arp_req_flood"),
    }
    text = report(tmp_path, capsys, "plan", *flags).partition("obstacles to a takeover")[2]
    assert all(one["effect"] in text and one["advice"] in text for one in found)


def test_doctor_lists_them_as_notes(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    findings = json.loads(report(tmp_path, capsys, "doctor", "--output", "json"))["findings"]
    about = [(one["check"], one["severity"]) for one in findings if "Vpc b" in one["objects"]]
    assert ("not-supported", "note") in about


# -- flags


def warned_at_start(monkeypatch: pytest.MonkeyPatch, *arguments: str) -> list[str]:
    """Run the command line up to the start of the roles, and return the flags that it warns about."""
    found: list[str] = []

    async def serve(*_: Any) -> int:
        return 0

    monkeypatch.setattr(process, "run_roles", serve)
    monkeypatch.setattr(process, "configure", lambda **_: None)
    monkeypatch.setattr(process, "log", SimpleNamespace(warning=lambda _, flag, detail: found.append(flag)))
    for role in ROLES.values():
        monkeypatch.setattr(role, "problems", lambda _: ())
    assert cli.main(arguments) == 0
    return found


ROLES = {point.name: point.load() for point in entry_points(group="ovnbridge.roles")}


@pytest.mark.parametrize("role", sorted(ROLES))
def test_each_role_warns_once_about_each_flag(role: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert warned_at_start(monkeypatch, f"--role={role}") == []
    flags = [f"--{name}" for name in (*unsupported.flags_of(role), "vmodule", "log_file")]
    assert sorted(warned_at_start(monkeypatch, f"--role={role}", *(f"{flag}=1" for flag in flags))) == sorted(flags)


def test_no_warning_for_a_flag_that_is_off_or_that_another_role_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    flags = ("--enable-ovn-lb-prefer-local=false", "--skip-conntrack-dst-cidrs=", "--node-switch=j")
    assert warned_at_start(monkeypatch, "--role=controller,cni", *flags) == []
    assert warned_at_start(monkeypatch, "--role=cni", "--node-switch=j") == ["--node-switch"]


# -- the table is complete


@functools.cache
def found_by_module(pattern: str) -> dict[str, list[str]]:
    paths = (ROOT / "ovnbridge").rglob("*.py")
    return {str(path.relative_to(ROOT)): re.findall(pattern, path.read_text()) for path in paths}


def found_in_source(pattern: str, *skipped: str) -> set[str]:
    modules = found_by_module(pattern).items()
    return set().union(*(found for path, found in modules if not any(part in path for part in skipped)))


@pytest.mark.parametrize("role", sorted(ROLES))
def test_every_flag_is_read_or_listed(role: str) -> None:
    readers = {role, "controller"} if role == "webhook" else {role}  # the webhook accepts the controller's flags
    others = [f"roles/{name.replace('-', '_')}" for name in ROLES if name not in readers]
    listed = unsupported.flags_of(role)
    structs = (Options, *FEATURES.options) if "controller" in readers else ()
    declared = {field.flag for struct in structs for field in option_fields(struct)}

    quoted = found_in_source(r'(?<!Flag\()"(?=([\w.]+)")', *others)
    mentioned = quoted | found_in_source(r"(?:settings|first)\.(?=(\w+))", *others)

    def read(name: str) -> bool:
        return name in declared or name.replace("-", "_") in mentioned

    names = [flag.name for flag in ROLES[role].flags if not flag.inert and flag.name not in listed]
    assert [name for name in names if not read(name) and not name.endswith("-loadbalancer")] == []


def attributes(holder: type[msgspec.Struct], prefix: str) -> dict[str, str]:
    """Return the attribute name of each field, at every depth, by its path."""
    found = {}
    for field in msgspec.structs.fields(holder):
        found[f"{prefix}.{field.encode_name}"] = field.name
        for inner in fields._structs(field.type):
            if inner not in (LabelSelector, Affinity, Toleration):  # a pod template gets the last two unchanged
                found |= attributes(inner, f"{prefix}.{field.encode_name}")
    return found


def test_every_field_of_a_crd_is_read_or_listed() -> None:
    """A field counts as read if code outside the type definitions and the table names its attribute."""
    read = found_in_source(r"\.([a-z_0-9]+)", "model/crd/", "model/unsupported.py")
    copied = {("VpcEgressGateway", "spec.tolerations")}  # into the pod template, as a whole
    listed = {(setting.kind, setting.name) for setting in SETTINGS} | copied
    unread = [
        (kind, path)
        for kind in KINDS
        for path, attribute in attributes(fields.part(kind, "spec"), "spec").items()
        if attribute not in read and not any(k == kind and f"{path}.".startswith(f"{name}.") for k, name in listed)
    ]
    assert unread == []


def test_the_documentation_names_every_entry() -> None:
    text = (ROOT / "docs/reference/unsupported.md").read_text().replace("`", "")
    names = [s.name for s in SETTINGS]
    names += [f"--{name}" for entry in unsupported.FLAGS for name in entry.names]
    assert [name for name in names if name not in text] == []
