"""The API users of a lab with the chart's defaults: the roles' ServiceAccounts, and the stand-ins.

The chart's webhook exempts some of them by name. With `supervisors`, a role has only the manifest's permissions.
"""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Final

import yaml

from ovnbridge.model.resource import Resource
from ovnbridge_lab import manifest
from ovnbridge_lab.certificates import CertificateAuthority
from ovnbridge_lab.client import Client, Object
from ovnbridge_lab.cluster import write_kubeconfig
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.paths import LabPaths

_WORKLOADS: Final = {"controller": "kube-ovn-controller", "cni": "kube-ovn-cni", "webhook": "kube-ovn-webhook"}
_CREATED_KINDS: Final = ("ConfigMap", "ServiceAccount", "ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding")
_CONTROLLER_MANAGER: Final = "system:kube-controller-manager"


def role_container(role: str) -> manifest.Container:
    """Return the manifest's container of a role."""
    return manifest.container(_WORKLOADS[role], f"--role={role}")


def kubeconfig_of(role: str, options: LabOptions, paths: LabPaths) -> Path:
    """Return the kubeconfig with which a role runs."""
    has_account = options.supervised or (options.chart_defaults and role == "controller")
    return paths.directory / f"{role}.kubeconfig" if has_account else paths.nodes_kubeconfig


def write_kubeconfigs(options: LabOptions, paths: LabPaths) -> None:
    """Give the roles the user names of their ServiceAccounts."""
    for role in _WORKLOADS:
        path = kubeconfig_of(role, options, paths)
        if path != paths.nodes_kubeconfig:
            _write(path, paths.nodes_kubeconfig, _credentials(role_container(role).account, options, paths))


def write_stand_ins_kubeconfig(paths: LabPaths) -> Path:
    """Let the stand-ins of the embedded API server act as kube-controller-manager. Returns the file."""
    path = paths.directory / "stand-ins.kubeconfig"
    _write(path, paths.kubeconfig, {"as": _CONTROLLER_MANAGER})
    return path


async def create_from_manifest(client: Client) -> None:
    """Create the manifest's ServiceAccounts, roles and bindings, and the ConfigMaps that the roles read."""
    for obj in manifest.objects():
        if obj["kind"] in _CREATED_KINDS:
            group, _, version = obj["apiVersion"].rpartition("/")
            namespaced = "namespace" in obj["metadata"]
            await client.create_once(Resource(group, version, f"{obj['kind'].lower()}s", obj["kind"], namespaced), obj)


def _credentials(account: str, options: LabOptions, paths: LabPaths) -> Object:
    if options.kubernetes == "embedded":
        return {"token": f"lab:{manifest.NAMESPACE}:{account}"}
    user = f"system:serviceaccount:{manifest.NAMESPACE}:{account}"
    groups = () if options.supervised else ("system:masters",)
    issued = CertificateAuthority(paths.kubernetes / "pki").client(account, user, groups)
    return {
        "client-certificate-data": base64.b64encode(issued.certificate.read_bytes()).decode(),
        "client-key-data": base64.b64encode(issued.key.read_bytes()).decode(),
    }


def _write(path: Path, template: Path, credentials: Object) -> None:
    kubeconfig = yaml.safe_load(template.read_text())
    kubeconfig["users"][0]["user"] = credentials
    write_kubeconfig(path, kubeconfig)
