"""Decides how a rollback changes the objects with accepted losses, and how the next migration undoes that. Pure.

**The problem.** What Kube-OVN does not know often restricts something. Without its `localAddress`, a rule allows more.
Without its boundary, a tenant's VPC reaches its external subnet.

**The invariant.** Under Kube-OVN, no object allows more than it did. The rollback says the restriction with fields that
each release has, or removes the permission. The annotation `RECORD` keeps each changed or dropped field. The next
migration restores it, unless someone has edited that field since.

**Example.** A Vpc with `ovnbridge.io/isolation` gets a policy route that drops each packet from or to an address
outside its subnets. Its pods still reach each other.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

import msgspec

from ovnbridge.engine.labels import matches
from ovnbridge.model import address
from ovnbridge.model.cluster_access import CLOSE_CLUSTER
from ovnbridge.model.crd.codec import INVALID_JSON, convert
from ovnbridge.model.crd.underlay import ProviderNetwork
from ovnbridge.model.names import DEFAULT_ISOLATION, ISOLATION, annotation
from ovnbridge.model.tenant_objects import NAMESPACE_LABEL, REQUIRED
from ovnbridge.operations.installation.cluster import Json, annotations_of, labels_of, name_of
from ovnbridge.operations.migration import losses
from ovnbridge.operations.migration.losses import Release
from ovnbridge.settings import comma_list

RECORD: Final = "ovnbridge.io/before-rollback"
"""Annotation: a JSON object that has two values for each field of the spec, before the rollback and after it."""
QUOTA: Final = "ovnbridge-rollback"
BORDER_PRIORITY: Final = 32767


class Closing(NamedTuple):
    """The new values of some fields of a spec, and what they mean for the operator."""

    fields: Json
    effect: str


@dataclass(frozen=True)
class Plan:
    """The changes for one cluster. `objects` are the present ones, by kind."""

    release: Release
    objects: Mapping[str, list[Json]]

    def _all(self, kind: str) -> list[Json]:
        return self.objects.get(kind, [])

    def closings(self, manifest: Json) -> list[Closing]:
        """Return what keeps an object from allowing more."""
        by_kind = {
            "Vpc": self._of_vpc,
            "Subnet": self._of_subnet,
            "SecurityGroup": self._of_group,
            "ProviderNetwork": self._of_provider_network,
        }
        close = by_kind.get(manifest["kind"])
        return list(close(manifest)) if close is not None and RECORD not in annotations_of(manifest) else []

    def patch(self, manifest: Json) -> Json:
        """Return the merge patch that closes an object and records its fields. It is empty if nothing changes."""
        changed = {name: value for closing in self.closings(manifest) for name, value in closing.fields.items()}
        if RECORD in annotations_of(manifest) or not (changed or losses.lost_fields(self.release, manifest)):
            return {}
        before = manifest["spec"]
        after = losses.pruned(before | changed, self.release.schemas[manifest["kind"]])
        record = {name: (before.get(name), after.get(name)) for name in before | after}
        record = {name: values for name, values in record.items() if values[0] != values[1]}
        return {"metadata": {"annotations": {RECORD: json.dumps(record)}}, "spec": changed}

    def quotas(self) -> Iterator[Json]:
        """Yield a quota of no pods for each namespace that requires a tenant network, and has none."""
        of_tenants = {name_of(subnet) for subnet in self._all("Subnet") if losses.tenant_of(subnet)}
        for namespace in self._all("Namespace"):
            is_required = labels_of(namespace).get(NAMESPACE_LABEL) == REQUIRED
            is_open = of_tenants.isdisjoint(subnets_of(namespace))
            if is_required and is_open and not namespace["metadata"].get("deletionTimestamp"):
                metadata = {"name": QUOTA, "namespace": name_of(namespace)}
                yield {
                    "apiVersion": "v1",
                    "kind": "ResourceQuota",
                    "metadata": metadata,
                    "spec": {"hard": {"pods": "0"}},
                }

    def _of_vpc(self, vpc: Json) -> Iterator[Closing]:
        if self._loses_default_subnet(vpc):
            yield Closing({"defaultSubnet": None}, "its default subnet lists its namespaces instead")
        if self._has_boundary(vpc) and (border := self._border(name_of(vpc))):
            routes = [*vpc["spec"].get("policyRoutes", ()), *border]
            yield Closing({"policyRoutes": routes}, "its pods reach only each other")

    def _loses_default_subnet(self, vpc: Json) -> bool:
        is_dropped = losses.DEFAULT_SUBNET in losses.lost_fields(self.release, vpc)
        return is_dropped or losses.misreads_default_subnet(self.release, vpc)

    def _has_boundary(self, vpc: Json) -> bool:
        default_name = self.release.default_vpc
        if name_of(vpc) == default_name:
            return False
        default = next((annotations_of(one) for one in self._all("Vpc") if name_of(one) == default_name), {})
        marks = annotations_of(vpc)
        is_isolated = marks.get(ISOLATION, default.get(DEFAULT_ISOLATION)) == "true"
        return is_isolated or marks.get(CLOSE_CLUSTER) == "true" or losses.tenant_of(vpc) is not None

    def _border(self, vpc: str) -> list[Json]:
        own = (subnet["spec"] for subnet in self._all("Subnet") if subnet["spec"].get("vpc") == vpc)
        networks = sorted(
            map(str, (network for spec in own for network in address.networks(spec.get("cidrBlock", ""))))
        )
        routes = []
        for version in (4, 6):
            if inside := ", ".join(cidr for cidr in networks if address.family(cidr) == version):
                match = f"ip{version}.src != {{{inside}}} || ip{version}.dst != {{{inside}}}"
                routes.append({"priority": BORDER_PRIORITY, "match": match, "action": "drop"})
        return routes

    def _of_subnet(self, subnet: Json) -> Iterator[Closing]:
        name, spec = name_of(subnet), subnet["spec"]
        lost = losses.lost_fields(self.release, subnet)
        if any(path.startswith("spec.acls[]") for path in lost):
            acls = [acl | {"action": "drop"} if self._changes("Subnet", "acls", acl) else acl for acl in spec["acls"]]
            yield Closing({"acls": acls}, "such an ACL drops")
        chosen_by = (vpc for vpc in self._all("Vpc") if vpc["spec"].get("defaultSubnet") == name)
        if "spec.namespaceSelectors" in lost or any(map(self._loses_default_subnet, chosen_by)):
            bound = [name_of(namespace) for namespace in self._all("Namespace") if name in subnets_of(namespace)]
            listed = spec.get("namespaces") or []
            if unlisted := [namespace for namespace in bound if namespace not in listed]:
                yield Closing({"namespaces": [*listed, *unlisted]}, "it lists its present namespaces")

    def _changes(self, kind: str, field: str, item: Json) -> bool:
        """Return whether Kube-OVN would lose a part of one item in a list."""
        return bool(losses.lost_fields(self.release, {"kind": kind, "metadata": {"name": ""}, "spec": {field: [item]}}))

    def _of_group(self, group: Json) -> Iterator[Closing]:
        """A denial that loses a condition denies more. The later rules must not get what a `pass` has taken."""
        loses_place = any("[]" not in path for path in losses.lost_fields(self.release, group))
        has_tiers = "tier" in self.release.schemas.get("SecurityGroup", {}).get("properties", {})
        fields = {}
        for field in ("ingressRules", "egressRules"):
            rules = []
            for rule in group["spec"].get(field, ()):
                is_changed = loses_place or self._changes("SecurityGroup", field, rule)
                if rule.get("policy") == "pass" and (is_changed or not has_tiers):
                    rules.append(rule | {"policy": "drop"})
                elif rule.get("policy") != "allow" or not is_changed:
                    rules.append(rule)
            if rules != group["spec"].get(field, []):
                fields[field] = rules
        if fields:
            yield Closing(fields, "such a rule allows nothing")

    def _of_provider_network(self, network: Json) -> Iterator[Closing]:
        if "spec.nodeSelector" in losses.lost_fields(self.release, network):
            selector = convert(network, ProviderNetwork).spec.node_selector
            assert selector is not None
            others = [name_of(node) for node in self._all("Node") if not matches(selector, labels_of(node))]
            yield Closing({"excludeNodes": others or None}, "it excludes the present nodes that it does not select")


def subnets_of(namespace: Json) -> list[str]:
    """Return the subnets from which a namespace's new pods get addresses."""
    return list(comma_list(annotations_of(namespace).get(annotation("logical_switch"), "")))


class Reopening(NamedTuple):
    """The fields that get their former values, and the names of those that were edited under Kube-OVN."""

    fields: Json
    edited: list[str]


def reopening(manifest: Json) -> Reopening:
    """Return what the next migration does with an object's record."""
    try:
        record = msgspec.json.decode(annotations_of(manifest).get(RECORD, "{}"), type=dict[str, tuple[object, object]])
    except INVALID_JSON:
        record = {}
    schema = losses.own_schema(manifest["kind"])
    found = Reopening({}, [])
    for name, (before, after) in record.items():
        present, former, closed = (
            losses.essence({name: value}, schema) if value is not None else {}
            for value in (manifest["spec"].get(name), before, after)
        )
        if present == closed:
            found.fields[name] = before
        elif present != former:  # The API server shows a dropped field again until a client writes the object.
            found.edited.append(name)
    return found
