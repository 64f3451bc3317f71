"""Finds the namespace of an installation and the flags of its controller, so that a user need not give them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from ovnbridge.compile.options import Options
from ovnbridge.kube.connection import ApiError
from ovnbridge.model.resource import DEPLOYMENT, SERVICE
from ovnbridge.operations.sources.api_server import ApiServer
from ovnbridge.operations.sources.files import InputError
from ovnbridge.output import remark
from ovnbridge.roles.controller_flags import flags_of
from ovnbridge.settings import flags_from

_API_ADDRESS: Final = "KUBERNETES_SERVICE_HOST"


async def controllers(api: ApiServer) -> dict[str, Mapping[str, Any]]:
    """Return the controller's Deployment by namespace. A controller that runs by hand has none. Raises InputError."""
    async with api.connected() as connection:
        try:
            listed = await connection.list(DEPLOYMENT, params={"fieldSelector": "metadata.name=kube-ovn-controller"})
        except ApiError as error:
            if error.unreachable:
                raise InputError(f"the Kubernetes API does not answer: {error.message}") from error
            if error.status not in (401, 403):
                raise InputError(f"cannot read the controller's Deployment: {error.message}") from error
            remark(f"the controller's flags are unknown, because you may not list deployments: {error.message}")
            return {}
    return {deployment["metadata"]["namespace"]: deployment for deployment in listed["items"] or ()}


def choose(found: Sequence[str], wanted: str) -> str:
    """Return the namespace of the installation, or "" if nothing names one. Raises InputError."""
    if wanted and found and wanted not in found:
        raise InputError(f"the controller runs in namespace {', '.join(found)}, and not in {wanted}")
    if len(found) > 1 and not wanted:
        raise InputError(f"the namespaces {', '.join(found)} have a controller: name one in $KUBE_OVN_NS")
    return wanted or next(iter(found), "")


async def flags(api: ApiServer, deployment: Mapping[str, Any]) -> list[str]:
    """Return the flags of a Deployment that this release's controller knows. It may be Kube-OVN's.

    Some take their defaults from the pod's environment, in which the kubelet names the API server's Service.
    """
    container = deployment["spec"]["template"]["spec"]["containers"][0]
    variables = {entry["name"]: entry.get("value", "") for entry in container.get("env") or ()}
    if not variables.get(_API_ADDRESS):
        async with api.connected() as connection:
            with suppress(ApiError):
                variables[_API_ADDRESS] = (await connection.get(SERVICE, "default", "kubernetes"))["spec"]["clusterIP"]
    defaults = (f"--{flag.name}={variables[flag.env]}" for flag in flags_from(Options) if variables.get(flag.env))
    words = (*defaults, *container.get("command", ()), *container.get("args", ()))
    return flags_of(["--role=controller", *(word for word in words if "$(" not in word)])
