"""The command line of `ovnbridge migrate`."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

import msgspec

from ovnbridge import output
from ovnbridge.kube.connection import ApiError
from ovnbridge.kube.retrying import RetryingConnection
from ovnbridge.model.numbers import is_whole
from ovnbridge.model.resource import NAMESPACE
from ovnbridge.model.text import printable
from ovnbridge.operations.installation.arguments import add_cluster_options, count, find_namespace, tcp_server
from ovnbridge.operations.installation.cluster import FAILURES, Cluster
from ovnbridge.operations.migration import chart, check, losses, rollback_check, saved, traffic
from ovnbridge.operations.migration.rollback import Rollback
from ovnbridge.operations.migration.saved import Directory, Journal
from ovnbridge.operations.migration.start import Blocked, Request, Start
from ovnbridge.operations.migration.traffic_report import TrafficReport, report_of
from ovnbridge.operations.sources.api_server import cluster_line, open_connection
from ovnbridge.operations.sources.files import InputError
from ovnbridge.output import NEGATIVE, Result, Runner
from ovnbridge.summaries import SUMMARIES

_MAX_CHANGES: Final = 20
_CHANGES: Final = "connections.txt"
_CORRECT: Final = "Correct that, and run the command again."
_VERSION_FORM: Final = "1.MINOR.PATCH"


class Outcome(msgspec.Struct, frozen=True):
    """The result of `start` and `rollback`. `changes` are the tested connections that have another outcome now."""

    finished: bool
    message: str
    blockers: list[str] = []
    changes: list[str] = []
    traffic: TrafficReport = msgspec.field(default_factory=TrafficReport)
    failures: list[str] = []
    """The tests with new pods that have failed."""

    def lines(self) -> Iterator[str]:
        """Format the outcome for a terminal."""
        yield from (f"  - {blocker}" for blocker in self.blockers)
        yield from self.traffic.lines(_MAX_CHANGES)
        if len(self.changes) > _MAX_CHANGES:
            yield f"The file {_CHANGES} has all changed connections."
        yield from (f"FAILED: {failure}" for failure in self.failures[:_MAX_CHANGES])
        yield from self.message.splitlines()


def add_command(subparsers: argparse._SubParsersAction[argparse.ArgumentParser], runner: Runner) -> None:
    """Add `migrate` with its three actions."""
    parser = subparsers.add_parser("migrate", help=SUMMARIES["migrate"])
    actions = parser.add_subparsers(dest="action", metavar="ACTION", required=True)
    checking = actions.add_parser("check", help="say what blocks a migration, and change nothing; exit status 2 if any")
    starting = actions.add_parser("start", help="save Kube-OVN, and hand the cluster over; run it again to continue")
    returning = actions.add_parser("rollback", help="restore Kube-OVN from what start has saved")
    for action in (checking, starting, returning):
        _add_common_options(action)
        action.set_defaults(run=runner(_migrate))
    for action in (checking, starting):
        action.add_argument(
            "--gitops-suspended", action="store_true", help="you have suspended a Flux or Argo CD in another cluster"
        )
        action.add_argument(
            "--from-version", type=_version, default="", metavar=_VERSION_FORM, help="Kube-OVN's, if its tag lacks it"
        )
    returning.add_argument("--dry-run", action="store_true", help="print the verdict, and change nothing")
    returning.add_argument(
        "--accept",
        type=_consequences,
        action="extend",
        default=[],
        metavar="CONSEQUENCE,…",
        help="go on although Kube-OVN loses something: all, or the names that the verdict gives",
    )
    for action in (starting, returning):
        action.add_argument("--no-verify", action="store_true", help="finish without the tests with new pods")
    starting.add_argument("--image", default="", help="ovnbridge's image (default: that of the chart)")
    starting.add_argument(
        "-f", "--values", type=Path, action="append", default=[], metavar="FILE", help="further values of the chart"
    )
    starting.add_argument("--chart", default="", help="a chart's directory, archive or URL (default: this release's)")
    starting.add_argument("--helm", default="helm", metavar="PROGRAM", help="the Helm that renders the chart")
    starting.add_argument("--manifests", type=Path, metavar="FILE", help="the rendered chart, in place of Helm")
    starting.add_argument("--stop-after", default="", metavar="NODE", help="change only this node for now")
    starting.add_argument(
        "--outside",
        type=_outside_target,
        action="append",
        default=[],
        metavar="ADDRESS:PORT",
        help="a TCP server outside the cluster, with which to test egress",
    )


def _add_common_options(parser: argparse.ArgumentParser) -> None:
    add_cluster_options(parser)
    parser.add_argument(
        "--parallel", type=count, default=1, metavar="NODES", help="the nodes that change at once, after the first"
    )
    parser.add_argument(
        "--directory",
        type=Path,
        default=Path("ovnbridge-migration"),
        help="where the values, the plan and the backup are (default: ./ovnbridge-migration)",
    )
    parser.add_argument("--timeout", type=float, default=600, metavar="SECONDS", help="the longest wait in one step")
    output.add_option(parser)


def _version(text: str) -> str:
    numbers = text.removeprefix("v").split(".")
    if text and (len(numbers) != 3 or numbers[0] != "1" or not all(map(is_whole, numbers))):
        raise argparse.ArgumentTypeError(f"{text} does not have the form {_VERSION_FORM}")
    return text.removeprefix("v")


def _consequences(text: str) -> list[str]:
    names = text.split(",")
    if unknown := set(names) - {"all", *losses.CONSEQUENCES}:
        raise argparse.ArgumentTypeError(f"{min(unknown)!r} is none of all, {', '.join(losses.CONSEQUENCES)}")
    return [*names, *(losses.CLOSED if "all" in names else ())]


def _outside_target(text: str) -> traffic.Target:
    return traffic.Target(text, *tcp_server(text))


async def _migrate(values: argparse.Namespace) -> Result[Any]:
    directory = Directory(values.directory)
    connection = await open_connection(values.kubeconfig, context=values.context, kind=RetryingConnection)

    def report(line: str) -> None:
        print(printable(line), file=sys.stderr if values.output != "text" else sys.stdout, flush=True)

    try:
        journal = directory.journal()
        cluster = Cluster(connection, values.namespace, values.timeout)
        cluster.report = report
        report(cluster_line(connection))
        await _choose_namespace(cluster, journal, directory)
        if values.action == "check":
            return await _check(cluster, directory, journal, values)
        if values.action == "rollback" and values.dry_run:
            return await _check_rollback(cluster, directory, journal, values)
        if values.action == "start":
            outcome = await _start(cluster, directory, journal, values, report)
        else:
            outcome = await _rollback(cluster, directory, journal, values)
    except Blocked as error:
        outcome = Outcome(False, _CORRECT, list(error.args))
    except (*FAILURES, OSError) as error:
        raise InputError(f"{error}. {_advice(directory)}") from error
    finally:
        await connection.close()
    if outcome.changes:
        directory.write(_CHANGES, "".join(f"{change}\n" for change in outcome.changes).encode())
    is_negative = outcome.blockers or outcome.failures or outcome.traffic.lost or outcome.traffic.opened
    return Result(outcome, Outcome.lines, NEGATIVE if is_negative else 0)


def _advice(directory: Directory) -> str:
    journal = directory.journal()
    if journal is None or journal.finished:
        return "Nothing has changed"
    if journal.direction == "rollback":
        return "Fix the cause, and run `ovnbridge migrate rollback` again"
    return "Fix the cause and run `ovnbridge migrate start` again, or run `ovnbridge migrate rollback`"


async def _choose_namespace(cluster: Cluster, journal: Journal | None, directory: Directory) -> None:
    """Set the cluster's namespace. Raises InputError if the directory has the backup of another cluster."""
    if journal is None:
        await find_namespace(cluster)
        return
    cluster.namespace = cluster.namespace or journal.namespace
    try:
        namespace = await cluster.find(NAMESPACE, cluster.namespace)
    except ApiError as error:
        raise InputError(f"the Kubernetes API: {error}") from error
    if namespace is None or namespace["metadata"]["uid"] != journal.cluster:
        raise InputError(f"{directory.path} has the backup of another cluster or namespace: give another --directory")


def _is_rolled_back(journal: Journal) -> bool:
    return journal.direction == "rollback" and journal.finished


async def _survey(cluster: Cluster, directory: Directory, values: argparse.Namespace) -> check.Survey:
    """Check the cluster, and write the values and the plan."""
    found = await check.survey(
        cluster, gitops_suspended=values.gitops_suspended, assumed_version=values.from_version, at_once=values.parallel
    )
    elsewhere = await traffic.directory_in_use(cluster)
    if elsewhere not in ("", str(directory.path)):
        found.verdict.blockers.insert(
            0,
            f"A migration has begun with --directory={elsewhere}. Give that directory. "
            f"If it has no journal.json, delete the DaemonSet {traffic.PROBE} instead.",
        )
    elif found.values:
        directory.write(saved.PLAN, found.plan.encode())
        if not directory.write_values(found.values):
            found.verdict.notes.append(f"You have edited {saved.VALUES}, so it stays as it is.")
    return found


async def _check(
    cluster: Cluster, directory: Directory, journal: Journal | None, values: argparse.Namespace
) -> Result[check.Verdict]:
    if journal is not None and not _is_rolled_back(journal):
        state = (
            "is finished" if journal.finished else f"has begun. Continue with `ovnbridge migrate {journal.direction}`"
        )
        raise InputError(f"the migration in {directory.path} {state}")
    found = await _survey(cluster, directory, values)

    def lines(verdict: check.Verdict) -> Iterator[str]:
        yield from verdict.lines()
        yield ""
        if found.values:
            yield f"The chart's values and the detailed plan are in {directory.path}."
        if not verdict.blockers:
            yield "Nothing blocks the migration. Next: ovnbridge migrate start --image=IMAGE"

    return Result(found.verdict, lines, NEGATIVE if found.verdict.blockers else 0)


def _request(cluster: Cluster, values: argparse.Namespace) -> Request:
    if values.manifests and (values.image or values.values or values.chart):
        raise InputError("--manifests is the rendered chart, so --image, --values and --chart would have no effect")
    is_local = values.chart and Path(values.chart).exists()
    source = chart.Source(
        manifests=str(values.manifests.resolve()) if values.manifests else "",
        chart=str(Path(values.chart).resolve()) if is_local else values.chart,
        image=values.image,
        values=tuple(str(path.resolve()) for path in values.values),
    )
    helm = chart.Helm(values.helm, values.kubeconfig, cluster.namespace)
    given = source if source != chart.Source() else None
    return Request(helm, given, values.stop_after, values.outside, values.parallel, not values.no_verify)


async def _start(
    cluster: Cluster,
    directory: Directory,
    journal: Journal | None,
    values: argparse.Namespace,
    report: Callable[[str], None],
) -> Outcome:
    start = Start(cluster, directory, _request(cluster, values), report)
    if journal is not None and _is_rolled_back(journal):
        report(f"the earlier backup is now in {directory.archive()}")
        journal = None
    if journal is None:
        found = await _survey(cluster, directory, values)
        _accept(cluster, found.verdict)
        journal = await start.prepare(found)
    elif journal.direction == "rollback":
        raise InputError("a rollback has begun. Finish it with `ovnbridge migrate rollback`")
    elif journal.finished:
        return Outcome(True, "The migration is finished already. Change values with Helm or your manifests.")
    else:
        await start.resume(journal)
    changes = await start.run(journal)
    if journal.finished:
        return _outcome(journal, changes, *_next_steps(journal, directory))
    if journal.failures:
        return _outcome(journal, changes, *_after_failures("start"), "`ovnbridge verify` names the causes.")
    waiting = "The other nodes keep their pods, but start no new pod and apply no change of a policy or Service."
    return _outcome(journal, changes, waiting, "Run `ovnbridge migrate start` again, or `rollback`.")


def _outcome(journal: Journal, changes: list[str], *message: str) -> Outcome:
    report = report_of(changes, journal.announcements)
    return Outcome(journal.finished, "\n".join(message), [], changes, report, journal.failures)


def _after_failures(action: str) -> Iterator[str]:
    yield "All nodes have changed, but new pods do not work as they did before."
    yield f"Fix the cause, and run `ovnbridge migrate {action}` again. With --no-verify, it finishes without the tests."


def _next_steps(journal: Journal, directory: Directory) -> Iterator[str]:
    yield f"ovnbridge runs on all nodes. Keep {directory.path} for `ovnbridge migrate rollback`."
    if journal.has_release:
        yield f"Its Helm release is {chart.RELEASE}. Kube-OVN's release no longer has the network's objects."
    for owner in journal.owners.gitops:
        yield f"{owner} is suspended. Make it describe ovnbridge with {saved.VALUES} before you resume it."


async def _check_rollback(
    cluster: Cluster, directory: Directory, journal: Journal | None, values: argparse.Namespace
) -> Result[check.Verdict]:
    if journal is None or journal.direction == "rollback":
        raise InputError(f"{directory.path} has no migration whose rollback is still to begin")
    verdict = await rollback_check.verdict_of(cluster, directory, journal, values.parallel, values.accept)
    is_free = f"Nothing blocks the return to Kube-OVN {journal.version}."
    ending = _unblocking(verdict, values) if verdict.blockers else is_free
    return Result(verdict, lambda shown: [*shown.lines(), "", ending], NEGATIVE if verdict.blockers else 0)


def _unblocking(verdict: check.Verdict, values: argparse.Namespace) -> str:
    """Say how a blocked rollback can go on."""
    if not verdict.to_accept:
        return _CORRECT
    names = [name for name in losses.CONSEQUENCES if name in (*values.accept, *verdict.to_accept)]
    return f"Change or delete these objects, or run `ovnbridge migrate rollback --accept={','.join(names)}`."


def _accept(cluster: Cluster, verdict: check.Verdict) -> None:
    """Print a verdict. Raises Blocked."""
    if verdict.blockers:
        raise Blocked(*verdict.blockers)
    for line in verdict.lines():
        cluster.report(line)


async def _rollback(
    cluster: Cluster, directory: Directory, journal: Journal | None, values: argparse.Namespace
) -> Outcome:
    if journal is None:
        if await traffic.directory_in_use(cluster) != str(directory.path):
            raise InputError(f"{directory.path} has no backup: give the --directory of `ovnbridge migrate start`")
        await traffic.stop_probes(cluster)
        return Outcome(True, "The migration had not changed Kube-OVN yet.")
    if _is_rolled_back(journal):
        return Outcome(True, "Kube-OVN has been restored already.")
    if journal.direction == "start":
        verdict = await rollback_check.verdict_of(cluster, directory, journal, values.parallel, values.accept)
        if verdict.blockers:
            return Outcome(False, _unblocking(verdict, values), verdict.blockers)
        _accept(cluster, verdict)
    rollback = Rollback(cluster, directory, journal, cluster.report)
    changes = await rollback.run(values.parallel, verifies=not values.no_verify)
    if journal.failures:
        return _outcome(journal, changes, *_after_failures("rollback"))
    return _outcome(journal, changes, f"Kube-OVN {journal.version} runs on all nodes again.")
