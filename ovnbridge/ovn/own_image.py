"""Prints the image of this pod's first container, for `start-controller.sh`. Older manifests pass no `--image`."""

from __future__ import annotations

import os

from ovnbridge.kube import blocking
from ovnbridge.ovn.supervise import wait_for

if __name__ == "__main__":
    path = f"/api/v1/namespaces/{os.environ['POD_NAMESPACE']}/pods/{os.environ['POD_NAME']}"
    print(wait_for("the API server", lambda: blocking.request(path), 1.0)["spec"]["containers"][0]["image"])
