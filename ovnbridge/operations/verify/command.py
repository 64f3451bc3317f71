"""The command line of `ovnbridge verify`."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import functools
import signal
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from ovnbridge import output
from ovnbridge.controller import ControllerState
from ovnbridge.kube.retrying import RetryingConnection
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.tenant import NetworkClass
from ovnbridge.model.names import annotation
from ovnbridge.model.resource import NETWORK_CLASS, NODE
from ovnbridge.model.text import printable
from ovnbridge.operations import doctor, loading
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.arguments import add_cluster_options, count, find_namespace, tcp_server
from ovnbridge.operations.installation.cluster import (
    FAILURES,
    Cluster,
    Json,
    annotations_of,
    is_ready,
    labels_of,
    name_of,
)
from ovnbridge.operations.paths.evaluate import Unreadable
from ovnbridge.operations.sources import api_server
from ovnbridge.operations.sources.files import InputError, Notes
from ovnbridge.operations.tracing import command as tracing
from ovnbridge.operations.tracing import ovn_trace
from ovnbridge.operations.verify import run, sample
from ovnbridge.operations.verify.causes import Evidence
from ovnbridge.operations.verify.manifests import Image
from ovnbridge.operations.verify.report import Report
from ovnbridge.output import NEGATIVE, Result, Runner
from ovnbridge.summaries import SUMMARIES

_MAX_TRACES: Final = 24
"""Each one reads the whole SB database."""


def add_command(subparsers: argparse._SubParsersAction[argparse.ArgumentParser], runner: Runner) -> None:
    """Add `verify`."""
    about = "It creates namespaces with pods of ovnbridge's image, and removes them again."
    parser = subparsers.add_parser("verify", help=SUMMARIES["verify"], description=about)
    parser.add_argument("--class", dest="network_class", default="", metavar="NAME", help="also test two tenants of it")
    about = "also test egress, to this TCP server; can be repeated"
    parser.add_argument("--outside", type=tcp_server, action="append", default=[], metavar="ADDRESS:PORT", help=about)
    about = "test these nodes in place of a sample; can be repeated"
    parser.add_argument("--node", action="append", default=[], metavar="NAME", help=about)
    parser.add_argument("--max-nodes", type=count, default=6, metavar="NUMBER", help="size of the sample (default: 6)")
    parser.add_argument("--junit", type=Path, metavar="FILE", help="also write a JUnit report")
    parser.add_argument("--image", default="", help="an image of this release (default: that of the node agents)")
    parser.add_argument("--timeout", type=count, default=90, metavar="SECONDS", help="for pods to start (default: 90)")
    add_cluster_options(parser)
    output.add_option(parser)
    parser.set_defaults(run=runner(_verify))


async def _verify(values: argparse.Namespace) -> Result[Report]:
    if values.junit and not values.junit.parent.is_dir():
        raise InputError(f"--junit {values.junit}: there is no such directory")
    connection = await api_server.open_connection(values.kubeconfig, context=values.context, kind=RetryingConnection)
    cluster = Cluster(connection, values.namespace, values.timeout)
    cluster.report = lambda line: print(printable(line), file=sys.stderr, flush=True)
    cluster.report(api_server.cluster_line(connection))
    with contextlib.suppress(NotImplementedError, RuntimeError):  # A CI job that is cancelled gets SIGTERM.
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, signal.raise_signal, signal.SIGINT)
    try:
        await find_namespace(cluster)
        examine = functools.partial(asyncio.to_thread, _evidence, values, cluster.namespace)
        report = await run.verify(cluster, await _scope(cluster, values), examine)
        if values.junit:
            values.junit.write_bytes(report.junit())
    except (*FAILURES, OSError) as error:
        raise InputError(str(error)) from error
    finally:
        await connection.close()
    return Result(report, Report.lines, 0 if report.passed else NEGATIVE)


async def _scope(cluster: Cluster, values: argparse.Namespace) -> run.Scope:
    agent = await cluster.find(*parts.AGENT)
    if not values.image and (agent is None or not parts.runs_ovnbridge(agent)):
        raise InputError(f"ovnbridge does not run in namespace {cluster.namespace}: give --context, -n or --image")
    secrets = parts.pull_secrets(agent) if agent else ()
    image = Image(values.image or parts.image_of(agent or {}), secrets)
    nodes = [node for node in await cluster.items(NODE) if _belongs(node, agent)]
    if not nodes:
        raise InputError("the cluster has no node for ovnbridge's agents")
    if unknown := set(values.node) - set(map(name_of, nodes)):
        raise InputError(f"--node {min(unknown)}: the pod network has no such node; `kubectl get nodes` lists them")
    with_agent = {pod["spec"].get("nodeName") for pod in await parts.pods_of(cluster, parts.AGENT) if is_ready(pod)}
    chosen = [node for node in nodes if name_of(node) in values.node]
    chosen = chosen or sample.of_nodes(nodes, values.max_nodes, with_agent or set(map(name_of, nodes)))
    return run.Scope(chosen, len(nodes), image, values.outside, await _network_class(cluster, values.network_class))


def _belongs(node: Json, agent: Json | None) -> bool:
    """Return whether a node should have an agent, or has had one."""
    selector = parts.pod_spec(agent).get("nodeSelector") or {} if agent else {}
    return selector.items() <= labels_of(node).items() or annotation("chassis") in annotations_of(node)


async def _network_class(cluster: Cluster, name: str) -> NetworkClass | None:
    if not name:
        return None
    classes = {name_of(found): found for found in await cluster.items(NETWORK_CLASS)}
    if name not in classes:
        raise InputError(f"--class {name}: there is no such NetworkClass (there are: {', '.join(classes) or 'none'})")
    return convert(classes[name], NetworkClass)


def _evidence(given: argparse.Namespace, namespace: str) -> Evidence:
    """Run the doctor, and prepare traces. It blocks, and has its own event loop."""
    inputs: Json = {"from_dir": None, "nb": None, "sb": "", "rest": [], "installation": namespace, "namespace": ""}
    values = argparse.Namespace(**{**vars(given), **inputs})
    read: list[tuple[ControllerState, Notes, argparse.Namespace]] = []

    async def read_state(
        values: argparse.Namespace, columns: Mapping[str, Sequence[str]]
    ) -> tuple[ControllerState, Notes, argparse.Namespace]:
        read.append(await loading.read_state(values, columns, nb_needed=False))
        return read[0]

    try:
        _, notes, findings = asyncio.run(doctor.look(values, read_state))
    except InputError as error:
        return Evidence(gap=f"doctor and trace did not run: {error}")
    state, _, settings = read[0]
    given.lookup = state.world.get
    run_trace = ovn_trace.runner(loading.servers_of(values, settings))
    traced: dict[tracing.Request, tracing.Report | None] = {}

    def trace(request: tracing.Request) -> tracing.Report | None:
        if request not in traced and len(traced) < _MAX_TRACES:
            traced[request] = None
            with contextlib.suppress(InputError, Unreadable):
                traced[request] = tracing.trace(state, request, run_trace).value
        return traced.get(request)

    return Evidence(findings, trace, settings.network_type, settings.enable_np, notes.nb_problem)
