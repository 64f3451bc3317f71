"""Reads manifests/ovnbridge.yaml, which is the chart with its default values, so that a lab needs no helm."""

from __future__ import annotations

import functools
import re
import sys
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import yaml

from ovnbridge_lab.client import Object
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.objects import crd_directory

NAMESPACE: Final = "kube-system"
_WORKLOAD_KINDS: Final = ("DaemonSet", "Deployment")
_PROGRAMS: Final = {"ovnbridge": (sys.executable, "-m", "ovnbridge"), "python3": (sys.executable,)}
_LOADER: Final = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


class Pod(NamedTuple):
    """The values that the downward API gives to a container."""

    name: str
    node: str
    addresses: Sequence[str]

    def field(self, path: str) -> str:
        return {
            "metadata.name": self.name,
            "metadata.namespace": NAMESPACE,
            "spec.nodeName": self.node,
            "status.hostIP": self.addresses[0],
            "status.podIP": self.addresses[0],
            "status.podIPs": ",".join(self.addresses),
        }[path]


class Container(NamedTuple):
    """One container of a workload, and the ServiceAccount of its pod."""

    spec: Object
    account: str

    @property
    def command(self) -> tuple[str, ...]:
        """The command, with this Python in place of the image's."""
        program, *words = self.spec["command"]
        return (*_PROGRAMS[program], *words)

    def arguments(self, replacements: Sequence[str] = ()) -> tuple[str, ...]:
        """Return the arguments. Each `--flag=value` of `replacements` takes the place of that flag."""
        replaced = {_flag_name(argument) for argument in replacements}
        kept = (argument for argument in self.spec.get("args", ()) if _flag_name(argument) not in replaced)
        return (*kept, *replacements)

    def environment(self, pod: Pod) -> dict[str, str]:
        """Return the variables that the kubelet would set."""
        return {variable["name"]: _value(variable, pod) for variable in self.spec.get("env", ())}


@functools.cache
def objects() -> tuple[Object, ...]:
    """Return the manifest's objects. The CRDs are left out, because they are most of the time that parsing takes."""
    text = (crd_directory().parent / "ovnbridge.yaml").read_text()
    documents = re.split(r"^---$", text, flags=re.MULTILINE)
    others = (document for document in documents if "\nkind: CustomResourceDefinition\n" not in document)
    return tuple(filter(None, (yaml.load(document, Loader=_LOADER) for document in others)))


def container(workload: str, *command_end: str) -> Container:
    """Return the container of a workload whose command ends with the given words. Raises LabError."""
    for obj in objects():
        if obj["kind"] not in _WORKLOAD_KINDS or obj["metadata"]["name"] != workload:
            continue
        pod = obj["spec"]["template"]["spec"]
        for spec in pod["containers"]:
            if tuple(spec["command"][-len(command_end) :]) == command_end:
                return Container(spec, pod["serviceAccountName"])
    raise LabError(f"no container of {workload} in manifests/ovnbridge.yaml runs `{' '.join(command_end)}`")


def _flag_name(argument: str) -> str:
    return argument.partition("=")[0]


def _value(variable: Mapping[str, Object], pod: Pod) -> str:
    if "valueFrom" in variable:
        return pod.field(variable["valueFrom"]["fieldRef"]["fieldPath"])
    return str(variable.get("value", ""))
