"""The admission policy that keeps an old installer from deleting the CRDs or bringing Kube-OVN back.

A script or a playbook leaves no mark in the cluster, so a migration cannot find it. The policy answers with Forbidden:
after Invalid, `kubectl apply --force` would delete the object.
"""

from __future__ import annotations

import json
from typing import Final

from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster, Json, name_of
from ovnbridge.operations.installation.parts import Installation

NAME: Final = "ovnbridge-migration"
SINCE_MINOR: Final = 30
"""The first release of Kubernetes with admission policies."""
_MESSAGE: Final = (
    "ovnbridge has replaced Kube-OVN, and this request would break the network. Use `ovnbridge migrate rollback` or"
    f" `ovnbridge uninstall`, or lift this rule with `kubectl delete validatingadmissionpolicybinding {NAME}`"
)


async def install(cluster: Cluster, kube_ovn: Installation, own_image: str) -> None:
    """Create the policy, if the cluster has that kind."""
    if await cluster.minor_version() < SINCE_MINOR:
        return
    binding = {"policyName": NAME, "validationActions": ["Deny"]}
    for resource, spec in ((parts.POLICY, _policy(cluster, kube_ovn, own_image)), (parts.POLICY_BINDING, binding)):
        await cluster.put(
            {"apiVersion": resource.api_version, "kind": resource.kind, "metadata": {"name": NAME}, "spec": spec}
        )


async def lift(cluster: Cluster) -> None:
    """Delete the policy."""
    for resource in (parts.POLICY_BINDING, parts.POLICY):
        await cluster.delete(*filter(None, [await cluster.find(resource, NAME)]))


def _policy(cluster: Cluster, kube_ovn: Installation, own_image: str) -> Json:
    workloads = kube_ovn.select(*parts.WORKLOADS)
    images = sorted(set(map(parts.image_of, workloads)))
    names = sorted({"kube-ovn", *map(_repository, images)} - {_repository(own_image)})
    repository = "c.image.split('@')[0].find('[^/]*$').split(':')[0]"
    is_old = f"c.image in {json.dumps(images)} || {repository} in {json.dumps(names)}"
    expressions = (
        f"request.operation != 'DELETE' || oldObject.spec.group != '{parts.GROUP}'",
        f"request.operation == 'DELETE' || request.namespace != {json.dumps(cluster.namespace)}"
        f" || !object.spec.template.spec.containers.exists(c, {is_old})",
    )
    definitions = {"apiGroups": ["apiextensions.k8s.io"], "resources": ["customresourcedefinitions"]}
    templates = {"apiGroups": ["apps"], "resources": ["deployments", "daemonsets"]}
    rules = [
        {**definitions, "apiVersions": ["v1"], "operations": ["DELETE"]},
        {
            **templates,
            "apiVersions": ["v1"],
            "operations": ["CREATE", "UPDATE"],
            "resourceNames": sorted(map(name_of, workloads)),
        },
    ]
    validations = [{"expression": text, "reason": "Forbidden", "message": _MESSAGE} for text in expressions]
    return {"failurePolicy": "Fail", "matchConstraints": {"resourceRules": rules}, "validations": validations}


def _repository(image: str) -> str:
    """Return an image's name without its registry, path, tag and digest."""
    return image.partition("@")[0].rpartition("/")[2].partition(":")[0]
