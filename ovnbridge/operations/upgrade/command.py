"""The command line of `ovnbridge upgrade check`, and its verdict."""

from __future__ import annotations

import argparse
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from ovnbridge import __version__, output
from ovnbridge.kube.retrying import RetryingConnection
from ovnbridge.model import address
from ovnbridge.operations.installation import database_clients, own_chart, parts, preview, switches, tunnel_change
from ovnbridge.operations.installation.arguments import add_cluster_options, find_namespace
from ovnbridge.operations.installation.changes import in_cluster
from ovnbridge.operations.installation.cluster import FAILURES, Cluster, Json, annotations_of, is_running
from ovnbridge.operations.installation.parts import Installation
from ovnbridge.operations.installation.running import Running
from ovnbridge.operations.migration import chart, differences
from ovnbridge.operations.migration.values import flags_of
from ovnbridge.operations.sources.api_server import cluster_line, open_connection
from ovnbridge.operations.sources.files import InputError
from ovnbridge.operations.upgrade import from_0_3, from_0_4, from_0_5
from ovnbridge.output import NEGATIVE, Result, Runner
from ovnbridge.ovsdb.log import read_log
from ovnbridge.summaries import SUMMARIES

CHANGES: Final = {"0.3.0": from_0_3.CHANGES, "0.4.0": from_0_4.CHANGES, "0.5.0": from_0_5.CHANGES}
"""By the last release that lacks them."""
_DIGEST: Final = "ovnbridge.io/switch-digest"


class Finding(msgspec.Struct, frozen=True):
    """A change that affects this cluster."""

    condition: str
    effect: str
    advice: str
    objects: list[str]
    commands: list[str]


class Verdict(msgspec.Struct, frozen=True):
    """`switch` says what happens to Open vSwitch. `notes` has the warnings that the new controller will give."""

    namespace: str
    version: str
    findings: list[Finding]
    switch: str
    notes: list[str]

    def lines(self) -> Iterator[str]:
        """Format the verdict for a terminal."""
        yield f"ovnbridge {self.version} runs in {self.namespace}. {self.switch}"
        for finding in self.findings:
            yield ""
            yield f"You have {finding.condition}. {finding.effect}"
            yield from (f"  - {name}" for name in finding.objects)
            yield f"  {finding.advice}"
            yield from (f"    {command}" for command in finding.commands)
        if not self.findings:
            yield "No known change affects the traffic of this cluster."
        if self.notes:
            yield from ("", "Notes:", *(f"  - {note}" for note in self.notes))


def add_command(subparsers: argparse._SubParsersAction[argparse.ArgumentParser], runner: Runner) -> None:
    """Add `upgrade check`."""
    parser = subparsers.add_parser("upgrade", help=SUMMARIES["upgrade"])
    actions = parser.add_subparsers(dest="action", metavar="ACTION", required=True)
    action = actions.add_parser(
        "check", help="name what will behave differently, and change nothing; exit status 2 if any"
    )
    add_cluster_options(action)
    action.add_argument(
        "-f", "--values", type=Path, action="append", default=[], metavar="FILE", help="the files for helm upgrade"
    )
    action.add_argument("--helm", default="helm", metavar="PROGRAM", help="the Helm that renders the chart with them")
    output.add_option(action)
    action.set_defaults(run=runner(_check))


def findings(running: Running, version: str) -> Iterator[Finding]:
    """Yield the changes since a release that affect a cluster."""
    changes = [
        change for release, listed in CHANGES.items() if _series(version) <= _series(release) for change in listed
    ]
    for change, found in in_cluster(changes, running):
        commands = sorted({entry.command for entry in found} - {""})
        names = sorted({f"{entry.kind} {entry.key}" for entry in found})
        yield Finding(_plain(change.condition), _plain(change.effect), _plain(change.advice), names, commands)


def _series(version: str) -> list[int]:
    return [int(number) for number in version.split(".")[:2]]


def _plain(markdown: str) -> str:
    return re.sub(r"\[(.*?)\]\(.*?\)", r"\1", markdown).replace("`", "")


async def _check(values: argparse.Namespace) -> Result[Verdict]:
    connection = await open_connection(values.kubeconfig, context=values.context, kind=RetryingConnection)
    cluster = Cluster(connection, values.namespace)
    cluster.report = output.remark
    cluster.report(cluster_line(connection))
    try:
        await find_namespace(cluster)
        verdict = await _verdict(cluster, values)
    except (*FAILURES, OSError) as error:
        raise InputError(str(error)) from error
    finally:
        await connection.close()
    return Result(verdict, Verdict.lines, NEGATIVE if verdict.findings else 0)


async def _verdict(cluster: Cluster, values: argparse.Namespace) -> Verdict:
    installation = await parts.find_workloads(cluster)
    version = await _running_version(cluster, installation)
    flags = {
        name: value
        for part in installation.select(parts.AGENT, parts.CONTROLLER)
        for name, value in flags_of(part).items()
    }
    running = Running(await preview.read_objects(cluster), flags)
    await _read_nodes(cluster, running)
    if installation.first(*parts.CENTRAL):
        backups = await preview.read_databases(cluster)
        running.northbound = read_log(backups["nb"])[1]
        arguments = parts.command_line(installation.select(parts.CONTROLLER)[0])
        planned = await preview.reconciled(cluster, running.objects, backups, arguments)
        running.state = planned.state
        notes = list(map(str, differences.of_dry_run(planned.state, planned.run)))
        notes += map(str, differences.invalid_objects(planned.state))
        notes += preview.shared_addresses(running.objects["IP"])
    else:
        notes = ["The databases run outside this cluster, so their rows and their clients were not checked."]
    notes += tunnel_change.notes(running.objects["Node"], running.switch_settings)
    rendered = await _rendered(cluster, values)
    found = [*old_image(installation, rendered, version), *findings(running, version)]
    return Verdict(cluster.namespace, version, found, _switch_restart(installation, rendered), notes)


async def _rendered(cluster: Cluster, values: argparse.Namespace) -> Installation | None:
    """Return what this release's chart makes of the user's values, if there are any."""
    if not values.values:
        return None
    arguments = [str(own_chart.directory()), *(f"--values={path}" for path in values.values)]
    objects = await chart.Helm(values.helm, "", cluster.namespace).render(arguments, await cluster.version())
    return Installation(objects, [])


def old_image(installed: Installation, rendered: Installation | None, version: str) -> Iterator[Finding]:
    """Yield a finding if the values would run this release's chart with the image of the running release."""
    now, wanted = installed.first(parts.CONTROLLER), rendered.first(parts.CONTROLLER) if rendered else None
    if now and wanted and version != __version__ and parts.image_of(now) == parts.image_of(wanted):
        yield Finding(
            "values that name the running image",
            f"The chart of {__version__} would start the programs of {version}.",
            f"Set ovnbridge.image to an image of {__version__}.",
            [parts.image_of(now)],
            [],
        )


async def _running_version(cluster: Cluster, installation: Installation) -> str:
    pods = list(filter(is_running, await parts.pods_of(cluster, parts.CONTROLLER)))
    if not (pods and installation.is_ovnbridge and installation.first(parts.CONTROLLER)):
        raise InputError(
            f"no controller of ovnbridge runs in {cluster.namespace}. For Kube-OVN, use `ovnbridge migrate`"
        )
    version = (await cluster.run(pods[0], "ovnbridge", "--version")).decode().split()[-1]
    if _series(version) < _series(min(CHANGES)):
        raise InputError(f"the check begins with {min(CHANGES)}, and this is {version}: read docs/install/upgrade.md")
    return version


async def _read_nodes(cluster: Cluster, running: Running) -> None:
    async def routed(pod: Json) -> tuple[str, ...]:
        routes = json.loads(await cluster.run(pod, "ip", "-json", "route", "show", "table", "all"))
        return address.prefixes(",".join(route["dst"] for route in routes if leads_to_another_router(route)))

    async def listeners(pod: Json) -> list[str]:
        return from_0_5.listeners((await cluster.run(pod, "ss", "-Hlntu")).decode(errors="replace"))

    pods = (await switches.by_node(cluster)).values()
    cluster.report(f"reading Open vSwitch, the routes and the ports of {len(pods)} nodes")
    running.switch_settings = await switches.on_each(pods, lambda pod: switches.settings(cluster, pod))
    running.routed_cidrs = frozenset().union(*(await switches.on_each(pods, routed)).values())
    running.listeners = await switches.on_each(pods, listeners)
    running.database_clients, running.database_grant = await database_clients.without_grant(
        cluster, running.objects, running.flags.get("node-switch", "join")
    )


def leads_to_another_router(route: Json) -> bool:
    """Return whether a route of the main table has a next hop outside OVN. `via` is one of the other IP family."""
    hops = route.get("nexthops", [route])
    return "table" not in route and any(hop.keys() & {"gateway", "via"} and hop.get("dev") != "ovn0" for hop in hops)


def _switch_restart(installation: Installation, rendered: Installation | None) -> str:
    """Apply the rule of the chart's template `switch.image`."""
    installed, wanted = installation.first(parts.SWITCH), (rendered or installation).first(parts.SWITCH)
    if installed is None or wanted is None:
        return "The chart does not run Open vSwitch here."
    digest = annotations_of(installed).get(_DIGEST)
    is_pullable = not parts.image_of(installed).startswith("localhost/") or parts.image_of(installed) == parts.image_of(
        wanted
    )
    if digest and rendered and is_pullable and digest == annotations_of(wanted).get(_DIGEST):
        return "Open vSwitch will not restart."
    if wanted["spec"]["updateStrategy"].get("type") == "OnDelete":
        return "Open vSwitch will restart when you delete its pods."
    if digest and not rendered:
        return "Open vSwitch may restart. To find out, give the files of `helm upgrade` with --values."
    return "Open vSwitch will restart, on one node after the other."
