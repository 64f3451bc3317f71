"""`ovnbridge version`: prints the version of this command beside that of the cluster."""

from __future__ import annotations

import argparse
from collections.abc import Iterator

import msgspec

from ovnbridge import __version__, output
from ovnbridge.kube.connection import ApiError
from ovnbridge.kube.execute import CommandFailed
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.arguments import add_cluster_options, find_namespace
from ovnbridge.operations.installation.cluster import Cluster, is_running
from ovnbridge.operations.sources import api_server
from ovnbridge.operations.sources.files import InputError
from ovnbridge.output import FAILED, Result, Runner, remark
from ovnbridge.summaries import SUMMARIES


class Versions(msgspec.Struct, omit_defaults=True):
    """`cluster` names the project and the release of the controller. It is "" if that cannot be read."""

    command: str
    cluster: str = ""
    image: str = ""
    kubernetes: str = ""

    def lines(self) -> Iterator[str]:
        """Format the versions that are known."""
        shown = {"command": f"ovnbridge {self.command}", "cluster": self.cluster, "image": self.image}
        yield from (f"{name:<11}{text}" for name, text in {**shown, "Kubernetes": self.kubernetes}.items() if text)


def add_command(subparsers: argparse._SubParsersAction[argparse.ArgumentParser], runner: Runner) -> None:
    """Add `version`."""
    parser = subparsers.add_parser("version", help=SUMMARIES["version"])
    parser.add_argument("--client", action="store_true", help="do not ask a cluster")
    add_cluster_options(parser)
    output.add_option(parser)
    parser.set_defaults(run=runner(_version))


async def _version(values: argparse.Namespace) -> Result[Versions]:
    versions = Versions(__version__)
    try:
        if not values.client:
            async with api_server.of(values).connected() as connection:
                await _read(Cluster(connection, values.namespace), versions)
    except (ApiError, CommandFailed, InputError) as error:
        remark(f"the cluster's version is unknown: {error}")
        return Result(versions, Versions.lines, FAILED)
    return Result(versions, Versions.lines)


async def _read(cluster: Cluster, versions: Versions) -> None:
    versions.kubernetes = await cluster.version()
    await find_namespace(cluster)
    controller = await cluster.find(*parts.CONTROLLER)
    if controller is None:
        raise InputError(f"namespace {cluster.namespace} has no Deployment {parts.CONTROLLER[1]}")
    versions.image = parts.image_of(controller)
    if not parts.runs_ovnbridge(controller):
        versions.cluster = f"Kube-OVN {parts.Installation([controller], []).version}".strip()
        return
    pods = list(filter(is_running, await parts.pods_of(cluster, parts.CONTROLLER)))
    if not pods:
        raise InputError("no pod of the controller runs")
    versions.cluster = (await cluster.run(pods[0], "ovnbridge", "--version")).decode(errors="replace").strip()
