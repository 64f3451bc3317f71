"""Renders the chart's default values to the manifests that `kubectl apply` takes. See `make manifests`.

The first line of each file has a digest of the chart, so a test can check without helm that the file is up to date.
"""

from __future__ import annotations

import hashlib
import re
import subprocess
import sys
from collections.abc import Callable, Collection, Iterable
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parent.parent
CHART: Final = ROOT / "charts" / "ovnbridge"
MANIFESTS: Final = ROOT / "manifests"
RBAC: Final = """\
# The ServiceAccounts and RBAC permissions of the controller (ovn) and the node agent (kube-ovn-cni), for a cluster
# whose workloads you deploy yourself. ovnbridge.yaml contains the same objects.
"""
BESIDE: Final = """\
# The permissions of the controller and the node agent, for Kube-OVN's ServiceAccounts in kube-system. The names differ
# from those of Kube-OVN's roles, which an operator would restore. See docs/install/kube-ovn-manifests.md.
"""
WEBHOOK: Final = """\
# The ServiceAccount, RBAC permissions, Service and configuration of the webhook, for a Deployment of your own.
# Its pods need the label app=kube-ovn-webhook, this ServiceAccount and the command `ovnbridge --role=webhook`, which
# listens on port 8443. ovnbridge.yaml contains these objects and a Deployment.
"""
OLDER: Final = "# For Kubernetes 1.29 to 1.31. See docs/install/requirements.md.\n"
RBAC_KINDS: Final = ("ServiceAccount", "ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding")


def header() -> str:
    """Return the first line of each file, with the digest of the current chart."""
    digest = hashlib.sha256()
    for path in sorted(path for path in CHART.glob("**/*") if path.is_file()):
        digest.update(path.relative_to(CHART).as_posix().encode() + b"\0" + path.read_bytes())
    for path in sorted((CHART / "files" / "crds").iterdir()):  # a link, which ** does not follow
        digest.update(path.read_bytes())
    return f"# Rendered from charts/ovnbridge ({digest.hexdigest()[:16]}) by `make manifests`; do not edit.\n"


def render(*arguments: str | Path) -> str:
    """Render the chart's objects. Raises CalledProcessError, with helm's message in `stderr`."""
    command = [ROOT / "tools" / "helm", "template", "ovnbridge", CHART, "--namespace", "kube-system", *arguments]
    text = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    return re.sub(r"^(# Source: .*| *)\n", "", text, flags=re.MULTILINE)


def select(templates: Iterable[str], kinds: Collection[str], *arguments: str) -> str:
    """Render the objects of some kinds from some templates."""
    text = render(*(f"--show-only=templates/{name}.yaml" for name in templates), *arguments)
    documents = re.split(r"^---\n", text, flags=re.MULTILINE)
    return "".join(f"---\n{one}" for one in documents if any(f"\nkind: {kind}\n" in one for kind in kinds))


def plain_manifest(*arguments: str) -> str:
    """Render all objects. The ConfigMaps that users edit have no values, because `kubectl apply` would reset them."""
    settings = r"(^  name: ovn-vpc-nat(?:-gw)?-config\n  namespace: .*\n)(?:  annotations: .*\n)?data:\n(?:  .*\n)+"
    return re.sub(settings, r"\1", render(*arguments), flags=re.MULTILINE)


def roles_beside_kube_ovn() -> str:
    """Render the roles and bindings of the controller and the agent, with a prefix before their names."""
    text = select(("controller", "cni"), [kind for kind in RBAC_KINDS if kind != "ServiceAccount"])
    # The names of subjects are indented further.
    return re.sub(r"^  name: (system:)?", "  name: ovnbridge-", text, flags=re.MULTILINE)


FILES: Final[dict[str, Callable[[], str]]] = {
    "ovnbridge.yaml": plain_manifest,
    "ovnbridge-kubernetes-1.29.yaml": lambda: OLDER + plain_manifest("--kube-version=1.29.0"),
    "rbac.yaml": lambda: RBAC + select(("controller", "cni"), RBAC_KINDS),
    "rbac-beside-kube-ovn.yaml": lambda: BESIDE + roles_beside_kube_ovn(),
    "webhook.yaml": lambda: (
        WEBHOOK
        + select(
            ("webhook",), (*RBAC_KINDS, "Service", "ValidatingWebhookConfiguration"), "--set=ovnbridge.webhookPort=8443"
        )
    ),
}


def main() -> int:
    """Write the files, or check that they are up to date: by their first line (--check), or with helm (--compare)."""
    first = header()
    try:
        if "--check" in sys.argv:
            stale = [name for name in FILES if not (MANIFESTS / name).read_text().startswith(first)]
        elif "--compare" in sys.argv:
            stale = [name for name, make in FILES.items() if (MANIFESTS / name).read_text() != first + make()]
        else:
            stale = []
            for name, make in FILES.items():
                (MANIFESTS / name).write_text(first + make())
    except subprocess.CalledProcessError as error:
        print(error.stderr, file=sys.stderr)
        return 1
    for name in stale:
        print(f"{MANIFESTS / name} is not up to date: run `make manifests`", file=sys.stderr)
    return 1 if stale else 0


if __name__ == "__main__":
    sys.exit(main())
