"""The options with which a command on an operator's computer chooses a cluster."""

from __future__ import annotations

import argparse
import os

from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster
from ovnbridge.operations.sources.files import InputError


def add_cluster_options(parser: argparse.ArgumentParser) -> None:
    """Add `--kubeconfig`, `--context` and `--namespace`."""
    parser.add_argument("--kubeconfig", default="", help="an administrator's kubeconfig")
    parser.add_argument("--context", default="", help="the kubeconfig's context (default: its current one)")
    parser.add_argument(
        "-n",
        "--namespace",
        default=os.environ.get("KUBE_OVN_NS", ""),
        help="namespace of the installation (default: $KUBE_OVN_NS, or the one that has its agents)",
    )


async def find_namespace(cluster: Cluster) -> None:
    """Set the cluster's namespace, unless the user has given one. Raises InputError."""
    found = [cluster.namespace] if cluster.namespace else await parts.namespaces(cluster.connection)
    if len(found) > 1:
        raise InputError(f"the namespaces {', '.join(found)} have a DaemonSet kube-ovn-cni: give --namespace")
    cluster.namespace = found[0] if found else "kube-system"
