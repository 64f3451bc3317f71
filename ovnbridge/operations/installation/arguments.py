"""The options that the commands share which change an installation or test it."""

from __future__ import annotations

import argparse
import ipaddress
import os

from ovnbridge.model.numbers import is_whole, port_in
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster
from ovnbridge.operations.sources import api_server
from ovnbridge.operations.sources.files import InputError


def add_cluster_options(parser: argparse.ArgumentParser) -> None:
    """Add `--kubeconfig`, `--context` and `--namespace`."""
    api_server.add_options(parser)
    parser.add_argument(
        "-n",
        "--namespace",
        default=os.environ.get("KUBE_OVN_NS", ""),
        help="namespace of the installation (default: $KUBE_OVN_NS, or the one that has its agents)",
    )


def count(text: str) -> int:
    """Parse a positive number."""
    if not is_whole(text) or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text} is not a positive number")
    return int(text)


def tcp_server(text: str) -> tuple[str, int]:
    """Parse `ADDRESS:PORT`."""
    host, _, port = text.rpartition(":")
    try:
        address = ipaddress.ip_address(host.strip("[]"))
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text} is not an IP address with a port, such as 192.0.2.1:443") from None
    if not port_in(port):
        raise argparse.ArgumentTypeError(f"{text} has no valid port")
    return str(address), int(port)


async def find_namespace(cluster: Cluster) -> None:
    """Set the cluster's namespace, unless the user has given one. Raises InputError."""
    found = [cluster.namespace] if cluster.namespace else await parts.namespaces(cluster.connection)
    if len(found) > 1:
        raise InputError(f"the namespaces {', '.join(found)} have a DaemonSet kube-ovn-cni: give --namespace")
    cluster.namespace = found[0] if found else "kube-system"
