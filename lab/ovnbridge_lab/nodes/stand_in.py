"""Replaces a program that a container's image lacks with the lab's stand-in server.

containerd uses a small shell script as its runtime (`SCRIPT`). Before a container of the fallback image is created, the
script runs `stand_in.py BUNDLE KUBECTL KUBECONFIG`. A program that the image has runs unchanged.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

MARK = "OVNBRIDGE_STAND_IN=yes"
SCRIPT = """#!/bin/sh
# runc; before it makes a container of the lab's stand-in image, the missing program is replaced.
for word; do
  if [ "$before" = --bundle ] && grep -q {mark} "$word/config.json"; then
    {python} -ISB {program} "$word" {kubectl} {kubeconfig} || exit 1
  fi
  before=$word
done
exec {runc} "$@"
"""
_SERVER = "/stand-in"


def main(bundle: Path, kubectl: str, kubeconfig: str) -> None:
    path = bundle / "config.json"
    specification = json.loads(path.read_text())
    process, annotations = specification["process"], specification["annotations"]
    if _found(process, bundle / "rootfs"):
        return
    prefix = "io.kubernetes.cri."
    namespace, pod = annotations[f"{prefix}sandbox-namespace"], annotations[f"{prefix}sandbox-name"]
    command = (kubectl, f"--kubeconfig={kubeconfig}", "get", "pod", "-n", namespace, pod, "-o", "json")
    found = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)
    process["args"] = instead(found["spec"], annotations[f"{prefix}container-name"])
    path.write_text(json.dumps(specification))


def instead(spec: dict[str, Any], name: str) -> list[str]:
    """Return a container's replacement command: a server on its ports, or `true` if the pod waits for it to exit."""
    first = spec.get("initContainers") or []
    container = next(one for one in (*first, *spec["containers"]) if one["name"] == name)
    if container in first and container.get("restartPolicy") != "Always":
        return ["true"]
    ports = [f"{port.get('protocol') or 'TCP'}:{port['containerPort']}" for port in container.get("ports") or ()]
    if not ports and spec.get("restartPolicy", "Always") != "Always":
        return ["true"]
    return [_SERVER, *ports]


def _found(process: dict[str, Any], root: Path) -> bool:
    program = process["args"][0]
    if program == _SERVER:
        return False
    if "/" in program:
        return os.path.lexists(root / os.path.join(process["cwd"], program).lstrip("/"))
    folders = next((value[5:] for value in process["env"] if value.startswith("PATH=")), "").split(":")
    return any(os.path.lexists(root / folder.lstrip("/") / program) for folder in folders)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2], sys.argv[3])
