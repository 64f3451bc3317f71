"""The CRDs of Kube-OVN 1.17.0, without a copy of them.

They are ovnbridge's CRDs without `STRICTER`, apart from descriptions. `rebuilt` removes those additions. `DIGESTS` was
computed from the published file, so a rebuilt CRD with that digest is Kube-OVN's, and tests can use it in its place.

    python -m tests.support.kube_ovn_crds FILE > tests/data/kube-ovn/crd-digests.json

`EARLIER` says how the specs of earlier releases differ from ovnbridge's, and `of_release` rebuilds those CRDs from it.

    python -m tests.support.kube_ovn_crds FOLDER > tests/data/kube-ovn/crd-differences.json
"""

from __future__ import annotations

import hashlib
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from ovnbridge.model.crd.kind_info import KindInfo
from ovnbridge.model.crd.kinds import KINDS
from ovnbridge.model.crd.schema import definition

DIGESTS = Path(__file__).parents[1] / "data" / "kube-ovn" / "crd-digests.json"
EARLIER = DIGESTS.with_name("crd-differences.json")
LIMITS = ("type", "enum", "minimum", "maximum", "pattern")
RULES = "x-kubernetes-validations"

# What our schema adds to Kube-OVN's: path → keyword. Each is a rule that Kube-OVN checks in code, or a set of allowed
# values. Rules are counted (tests/api/crd_rules.py tries each); all other keywords are listed. A status has no
# additions, so that whatever Kube-OVN writes is accepted.
ADDRESS = {"maxLength": 49, RULES: 1}
LOWER_CASE_ADDRESS = {"maxLength": 49, RULES: 2}
PORT = {"minimum": 0, "maximum": 65535}
STRICTER: dict[str, dict[str, Any]] = {
    "Subnet": {RULES: 1},
    "Subnet.spec": {RULES: 11},
    # Kube-OVN writes these back; they are columns of `kubectl get`.
    **{f"Subnet.spec.{name}": {"default": False} for name in ("default", "natOutgoing", "private")},
    "Subnet.spec.cidrBlock": {"maxLength": 99, RULES: 4},
    "Subnet.spec.gateway": {"maxLength": 99, RULES: 1},
    "Subnet.spec.u2oInterconnectionIP": {"maxLength": 99},
    "Subnet.spec.externalEgressGateway": {"maxLength": 99, RULES: 2},
    "Subnet.spec.gatewayType": {"enum": ["", "distributed", "centralized"]},
    "Subnet.spec.protocol": {"enum": ["", "IPv4", "IPv6", "Dual", "Mac"]},
    "Subnet.spec.excludeIps": {"maxItems": 16384},
    "Subnet.spec.excludeIps[]": {"maxLength": 99, RULES: 2},
    "Subnet.spec.allowSubnets": {"maxItems": 16384},
    "Subnet.spec.allowSubnets[]": LOWER_CASE_ADDRESS,
    "Subnet.spec.vips": {"maxItems": 16384},
    "Subnet.spec.vips[]": ADDRESS,
    "Subnet.spec.mtu": {"minimum": 0},
    "Subnet.spec.policyRoutingPriority": {"minimum": 0},
    "Subnet.spec.policyRoutingTableID": {"minimum": 0},
    "Subnet.spec.natOutgoingPolicyRules[].action": {"enum": ["", "nat", "forward"]},
    "Subnet.spec.acls[]": {"required": ["action", "direction", "match"]},
    "Subnet.spec.acls[].direction": {"enum": ["from-lport", "to-lport"]},
    "Subnet.spec.acls[].priority": {"minimum": 0, "maximum": 32767},
    "Subnet.spec.acls[].match": {"minLength": 1},
    "Subnet.spec.acls[].action": {"enum": ["allow", "allow-related", "allow-stateless", "drop", "reject", "pass"]},
    "Vpc.spec.staticRoutes": {"maxItems": 16384},
    "Vpc.spec.staticRoutes[]": {"required": ["cidr", "nextHopIP"]},
    "Vpc.spec.staticRoutes[].policy": {"enum": ["", "policyDst", "policySrc"]},
    "Vpc.spec.staticRoutes[].cidr": ADDRESS,
    "Vpc.spec.staticRoutes[].nextHopIP": ADDRESS,
    "Vpc.spec.policyRoutes[].action": {"enum": ["allow", "drop", "reroute"]},
    "Vpc.spec.policyRoutes[].priority": {"minimum": 0, "maximum": 32767},
    "Vpc.spec.policyRoutes[]": {RULES: 1},
    "Vpc.spec.vpcPeerings": {"maxItems": 16384},
    "Vpc.spec.vpcPeerings[]": {"required": ["localConnectIP", "remoteVpc"]},
    "Vpc.spec.vpcPeerings[].localConnectIP": {"maxLength": 99, RULES: 1},
    "Vpc.spec.bfdPort": {RULES: 1},
    "Vpc.spec.bfdPort.ip": {"maxLength": 99},
    "IP.spec.v4IpAddress": ADDRESS,
    "IP.spec.v6IpAddress": LOWER_CASE_ADDRESS,
    "IP.spec.podType": {"enum": ["", "StatefulSet", "VirtualMachine"]},
    "IPPool.spec.ips": {"maxItems": 16384},
    "IPPool.spec.ips[]": {"maxLength": 99, RULES: 1},
    "Vip.spec": {"required": ["subnet"]},
    "Vip.spec.type": {"enum": ["", "switch_lb_vip", "kube_host_vm_vip"]},
    "Vip.spec.v4ip": ADDRESS,
    "Vip.spec.v6ip": LOWER_CASE_ADDRESS,
    "SecurityGroup.spec": {RULES: 2},
    "SecurityGroup.spec.tier": {"minimum": 0, "maximum": 1},
    "QoSPolicy.spec": {RULES: 4},
    "QoSPolicy.spec.bindingType": {"enum": ["", "EIP", "NATGW"]},
    "QoSPolicy.spec.bandwidthLimitRules": {"maxItems": 16384},
    "QoSPolicy.spec.bandwidthLimitRules[]": {RULES: 1},
    "QoSPolicy.spec.bandwidthLimitRules[].interface": {"pattern": "^[A-Za-z0-9_-]{0,15}$"},
    "QoSPolicy.spec.bandwidthLimitRules[].rateMax": {"pattern": r"^([0-9]+(\.[0-9]+)?)?$"},
    "QoSPolicy.spec.bandwidthLimitRules[].burstMax": {"pattern": r"^([0-9]+(\.[0-9]+)?)?$"},
    "QoSPolicy.spec.bandwidthLimitRules[].direction": {"enum": ["", "ingress", "egress"]},
    "QoSPolicy.spec.bandwidthLimitRules[].matchType": {"enum": ["", "ip"]},
    "QoSPolicy.spec.bandwidthLimitRules[].matchValue": {"maxLength": 53},
    "OvnEip.spec.type": {"enum": ["", "nat", "lrp", "lsp"]},
    "OvnFip.spec.type": {"enum": ["", "distributed", "centralized"]},
    "OvnFip.spec.ipType": {"enum": ["", "ip", "vip"]},
    "OvnDnatRule.spec.ipType": {"enum": ["", "ip", "vip"]},
    "VpcDns.spec.replicas": {"minimum": 1, "maximum": 3},
}
for _rules in ("ingressRules", "egressRules"):
    STRICTER |= {
        f"SecurityGroup.spec.{_rules}": {"maxItems": 16384},
        f"SecurityGroup.spec.{_rules}[]": {RULES: 5, "required": ["ipVersion", "priority", "remoteType"]},
        f"SecurityGroup.spec.{_rules}[].ipVersion": {"enum": ["ipv4", "ipv6"]},
        f"SecurityGroup.spec.{_rules}[].protocol": {"enum": ["", "all", "icmp", "tcp", "udp"]},
        f"SecurityGroup.spec.{_rules}[].remoteType": {"enum": ["address", "securityGroup"]},
        f"SecurityGroup.spec.{_rules}[].priority": {"minimum": 1, "maximum": 16384},
        f"SecurityGroup.spec.{_rules}[].remoteAddress": {"maxLength": 49},
        f"SecurityGroup.spec.{_rules}[].localAddress": {"maxLength": 49},
        f"SecurityGroup.spec.{_rules}[].portRangeMin": PORT,
        f"SecurityGroup.spec.{_rules}[].portRangeMax": PORT,
        f"SecurityGroup.spec.{_rules}[].sourcePortRangeMin": PORT,
        f"SecurityGroup.spec.{_rules}[].sourcePortRangeMax": PORT,
        f"SecurityGroup.spec.{_rules}[].policy": {"enum": ["", "allow", "drop", "deny", "pass"]},
    }


def nodes(schema: dict[str, Any], path: str) -> Iterator[tuple[str, dict[str, Any]]]:
    """Every sub-schema with its path, depth first."""
    yield path, schema
    for name, child in schema.get("properties", {}).items():
        yield from nodes(child, f"{path}.{name}")
    if "items" in schema:
        yield from nodes(schema["items"], f"{path}[]")
    if isinstance(schema.get("additionalProperties"), dict):
        yield from nodes(schema["additionalProperties"], f"{path}{{}}")


def version_of(crd: dict[str, Any]) -> dict[str, Any]:
    """The only version of a CRD."""
    (version,) = crd["spec"]["versions"]
    assert isinstance(version, dict)
    return version


def schemas(crd: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """Return each sub-schema of a CRD by its path, which starts with the kind."""
    return dict(nodes(version_of(crd)["schema"]["openAPIV3Schema"], crd["spec"]["names"]["kind"]))


def normalised(crd: dict[str, Any]) -> dict[str, Any]:
    """Return a CRD without descriptions and annotations, and with its sets sorted."""
    crd = json.loads(json.dumps(crd)) | {"metadata": {"name": crd["metadata"]["name"]}}
    version_of(crd).setdefault("subresources", {})
    for schema in schemas(crd).values():
        schema.pop("description", None)
        for keyword in schema.keys() & {"required", "enum"}:
            schema[keyword].sort()
    return crd


def rebuilt(info: KindInfo) -> dict[str, Any]:
    """Return Kube-OVN's CRD of a kind, normalised. It fails if ovnbridge's lacks an addition that `STRICTER` names."""
    crd = normalised(definition(info))
    by_path = schemas(crd)
    for path, additions in STRICTER.items():
        if path.partition(".")[0] != info.resource.kind:
            continue
        for keyword, expected in additions.items():
            added = by_path[path].pop(keyword)
            if keyword == RULES:
                assert len(added) == expected, path
            else:
                assert added == (sorted(expected) if isinstance(expected, list) else expected), path
    return crd


def published(file: Path) -> dict[str, dict[str, Any]]:
    """Return the CRDs of Kube-OVN's file by kind."""
    return {crd["spec"]["names"]["kind"]: crd for crd in yaml.load_all(file.read_text(), yaml.CSafeLoader) if crd}


def digest(crd: dict[str, Any]) -> str:
    return hashlib.sha256(json.dumps(normalised(crd), sort_keys=True).encode()).hexdigest()


def differences(file: Path) -> dict[str, Any]:
    """Return the kinds and fields that a release lacks, and the limits of its fields that differ from 1.17's."""
    crds = published(file)
    found: dict[str, Any] = {"lacks": [kind for kind in KINDS if kind not in crds], "limits": {}}
    for kind in (kind for kind in KINDS if kind in crds):
        theirs = schemas(normalised(crds[kind]))
        for path, schema in schemas(rebuilt(KINDS[kind])).items():
            parent, _, name = path.rpartition(".")
            if not path.startswith(f"{kind}.spec."):
                continue
            if path in theirs:
                old, new = ({word: one[word] for word in LIMITS if word in one} for one in (theirs[path], schema))
                found["limits"] |= {path: old} if old != new else {}
            elif parent in theirs and name.isalnum():
                found["lacks"].append(path)
    return found


def of_release(minor: int) -> list[dict[str, Any]]:
    """Return the CRDs of a release, without its CEL rules before 1.17."""
    changes = json.loads(EARLIER.read_text()).get(f"1.{minor}", {"lacks": [], "limits": {}})
    crds = [rebuilt(info) for kind, info in KINDS.items() if kind not in changes["lacks"]]
    by_path = {path: schema for crd in crds for path, schema in schemas(crd).items()}
    for parent, _, name in (path.rpartition(".") for path in changes["lacks"] if "." in path):
        del by_path[parent]["properties"][name]
        if name in by_path[parent].get("required", ()):
            by_path[parent]["required"].remove(name)
    for path, limits in changes["limits"].items():
        for word in (*LIMITS, "anyOf", "x-kubernetes-int-or-string"):
            by_path[path].pop(word, None)
        by_path[path] |= limits or {"x-kubernetes-int-or-string": True}
    for schema in by_path.values() if minor < 17 else ():
        schema.pop(RULES, None)
    return crds


def main(path: Path) -> dict[str, Any]:
    if path.is_dir():
        return {file.stem: differences(file) for file in sorted(path.glob("*.yaml"))}
    return {kind: digest(crd) for kind, crd in published(path).items()}


if __name__ == "__main__":
    print(json.dumps(main(Path(sys.argv[1])), indent=2))
