"""Kubeconfig files for the users that the chart's webhook exempts by name. Each may do everything."""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Final

import yaml

from ovnbridge_lab.certificates import CertificateAuthority
from ovnbridge_lab.client import Object
from ovnbridge_lab.cluster import write_kubeconfig
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.paths import LabPaths
from ovnbridge_lab.role_processes import _controller_kubeconfig

_CONTROLLER: Final = "system:serviceaccount:kube-system:ovn"
_CONTROLLER_MANAGER: Final = "system:kube-controller-manager"


def write_controller_kubeconfig(options: LabOptions, paths: LabPaths) -> None:
    """Give the controller the user name of its ServiceAccount."""
    if options.kubernetes == "embedded":
        credentials = {"token": "lab:kube-system:ovn"}
    else:
        issued = CertificateAuthority(paths.kubernetes / "pki").client("ovn", _CONTROLLER, ("system:masters",))
        credentials = {
            "client-certificate-data": base64.b64encode(issued.certificate.read_bytes()).decode(),
            "client-key-data": base64.b64encode(issued.key.read_bytes()).decode(),
        }
    _write(_controller_kubeconfig(options, paths), paths.nodes_kubeconfig, credentials)


def write_stand_ins_kubeconfig(paths: LabPaths) -> Path:
    """Let the stand-ins of the embedded API server act as kube-controller-manager. Returns the file."""
    path = paths.directory / "stand-ins.kubeconfig"
    _write(path, paths.kubeconfig, {"as": _CONTROLLER_MANAGER})
    return path


def _write(path: Path, template: Path, credentials: Object) -> None:
    kubeconfig = yaml.safe_load(template.read_text())
    kubeconfig["users"][0]["user"] = credentials
    write_kubeconfig(path, kubeconfig)
