"""The inputs that the operator commands share: a cluster or files, OVN's databases, and the controller's flags.

What a user does not give comes from the environment, as in the controller's pod, and else from the cluster itself. With
`--context`, the environment may describe another cluster, so it does not count.
"""

from __future__ import annotations

import argparse
import os
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path

from ovnbridge import output, usage
from ovnbridge.controller import SB_COLUMNS, ControllerState
from ovnbridge.engine.failures import DECODING
from ovnbridge.engine.world import World
from ovnbridge.operations.sources import api_server, installed, servers
from ovnbridge.operations.sources.files import InputError, Notes, from_files
from ovnbridge.operations.sources.live import from_servers
from ovnbridge.operations.sources.servers import Servers
from ovnbridge.output import remark
from ovnbridge.ovn.remotes import northbound_remotes, southbound_remotes, tls_files
from ovnbridge.roles.controller_flags import FLAGS, flag_problems, flags_of
from ovnbridge.settings import FLAGS_VARIABLE, KLOG_FLAGS, parse


def add_options(parser: argparse.ArgumentParser, *, with_output: bool = True) -> None:
    """Add the options that name the inputs, and by default `--output`."""
    api_server.add_options(parser)
    if with_output:
        output.add_option(parser)
    parser.add_argument("--from-dir", type=Path, help="read manifests or a dump: a directory, one file, or a sysdump")
    parser.add_argument("--nb", help="OVN NB remotes; with --from-dir, a database file or its JSON dump")
    parser.add_argument("--sb", default="", help="OVN SB remotes; with --from-dir, a database file or its JSON dump")


def add_namespace(parser: argparse.ArgumentParser, *, of_objects: bool = False) -> None:
    """Add `--namespace`. It names the installation, and with `of_objects` also the namespace of a plain name."""
    of_installation = (
        "namespace in which ovnbridge is installed (default: $KUBE_OVN_NS, or the one with its controller)"
    )
    parser.add_argument(
        "-n",
        "--namespace",
        dest="installation",
        metavar="NAMESPACE",
        default="",
        help="namespace of the objects that you name without one" if of_objects else of_installation,
    )
    parser.set_defaults(names_objects=of_objects)


def given_flags(values: argparse.Namespace) -> list[str]:
    """Return the controller's flags, followed by those on the command line. Raises InputError."""
    flags = _inherited_flags(values) or list(getattr(values, "deployed_flags", ()))
    namespace = getattr(values, "found_namespace", None)
    if namespace := _named_namespace(values) if namespace is None else namespace:
        flags.append(f"--pod-namespace={namespace}")
    return [*flags, *values.rest]


def _named_namespace(values: argparse.Namespace) -> str:
    return getattr(values, "installation", "") or os.environ.get("KUBE_OVN_NS", "")


def _inherited_flags(values: argparse.Namespace) -> list[str]:
    """Return the flags of the environment or, if it has none, of the controller process of this container."""
    if getattr(values, "context", ""):
        return []
    try:
        inherited = shlex.split(os.environ.get(FLAGS_VARIABLE, ""))
    except ValueError as error:
        raise InputError(f"{FLAGS_VARIABLE}: {error}") from error
    return inherited or ([] if getattr(values, "from_dir", None) else _flags_of_first_process())


def _flags_of_first_process(path: Path = Path("/proc/1/cmdline")) -> list[str]:
    """Return the flags of the container's first process if it is the controller. `kubectl ko` runs commands there."""
    try:
        return flags_of(path.read_text(errors="replace").split("\0")[:-1])
    except OSError:
        return []


def controller_settings(values: argparse.Namespace) -> argparse.Namespace:
    """Parse and validate the controller's flags. Raises InputError."""
    if getattr(values, "context", "") and getattr(values, "from_dir", None):
        raise InputError("--context names a cluster, and --from-dir names files: remove one of them")
    settings, rest = parse((*FLAGS, *KLOG_FLAGS), given_flags(values), prog=f"ovnbridge {values.command}")
    if rest:
        raise InputError(f"unknown arguments: {' '.join(rest)}{usage.advice(getattr(values, 'parser', None), rest)}")
    if problems := "; ".join(flag_problems(settings)):
        raise InputError(problems)
    return settings


async def find_installation(values: argparse.Namespace) -> argparse.Namespace:
    """Return the controller's settings, with the namespace and the flags that the cluster has. Raises InputError."""
    settings = controller_settings(values)
    typed = getattr(values, "installation", "")
    if getattr(values, "from_dir", None) is not None or (_inherited_flags(values) and not typed):
        return settings
    found = await installed.controllers(api_server.of(values))
    wanted = _named_namespace(values)
    values.is_namespace_of_objects = getattr(values, "names_objects", False) and bool(found) and typed not in found
    if values.is_namespace_of_objects:
        wanted = os.environ.get("KUBE_OVN_NS", "")
    if not wanted and len(found) > 1 and settings.pod_namespace in found:
        wanted = settings.pod_namespace
    values.found_namespace = namespace = installed.choose(sorted(found), wanted)
    values.deployed_flags = await installed.flags(api_server.of(values), found[namespace]) if found else []
    return controller_settings(values)


def named_servers(values: argparse.Namespace, settings: argparse.Namespace) -> Servers:
    """Return the databases that the command line or the environment names."""
    nb, sb = getattr(values, "nb", ""), getattr(values, "sb", "")
    if getattr(values, "context", ""):
        return Servers(northbound_remotes(nb or "", {}), southbound_remotes(sb, {}), tls_files(settings))
    of_flags = (settings.ovn_nb_addr, settings.ovn_sb_addr)
    return Servers(northbound_remotes(nb or of_flags[0]), southbound_remotes(sb or of_flags[1]), tls_files(settings))


async def find_servers(values: argparse.Namespace) -> tuple[Servers, argparse.Namespace]:
    """Return the way to a cluster's databases, and its controller's settings. Raises InputError."""
    values.deployed_flags = []  # The remotes in them are for the controller's own pod.
    named = named_servers(values, controller_settings(values))
    settings = await find_installation(values)
    if named.nb:
        values.servers = named
    else:
        through_pods = await servers.of_installation(api_server.of(values), settings.pod_namespace)
        values.servers = through_pods if through_pods.nb else named
    return values.servers, settings


def servers_of(values: argparse.Namespace, settings: argparse.Namespace) -> Servers:
    """Return the way on which `read_state` has read the databases."""
    return getattr(values, "servers", None) or named_servers(values, settings)


def qualified(values: argparse.Namespace, world: World, name: str, *kinds: str) -> str:
    """Put the namespace of `--namespace` before a plain name, unless it means only the installation's."""
    key = f"{values.installation}/{name}"
    if "/" in name or not values.installation:
        return name
    is_meant = getattr(values, "is_namespace_of_objects", False) or any(world.get(kind, key) for kind in kinds)
    return key if is_meant else name


async def read_state(
    values: argparse.Namespace, sb_columns: Mapping[str, Sequence[str]] = SB_COLUMNS, *, nb_needed: bool = True
) -> tuple[ControllerState, Notes, argparse.Namespace]:
    """Load the state from the cluster or from files, and report what was ignored. Raises InputError."""
    settings = controller_settings(values)
    if values.from_dir is not None:
        nb, sb = (Path(given) if given else None for given in (values.nb, values.sb))
        namespace = getattr(values, "namespace", "") or "default"
        state, notes = await from_files(values.from_dir, nb, sb, sb_columns, namespace=namespace)
        if nb is None and nb_needed:
            remark("not examined: OVN NB, which is assumed to be empty (give --nb FILE)")
    else:
        found, settings = await find_servers(values)
        if nb_needed and not found.nb:
            place = f"namespace {settings.pod_namespace} has no pod of ovn-central"
            raise InputError(f"no OVN NB remotes: {place}. Give --context, --namespace or --nb")
        state, notes = await from_servers(api_server.of(values), found, sb_columns, nb_needed=nb_needed)
    if notes.nb_problem:
        remark(f"not examined: {notes.nb_problem}")
    for warning in notes.warnings:
        remark(f"ignored: {warning}")
    for problem in notes.problems:
        remark(f"cannot be read: {problem}")
    values.lookup = state.world.get
    if getattr(values, "names_objects", False) and _has_only_applications(state.world, values.installation):
        values.is_namespace_of_objects = True
        if getattr(values, "found_namespace", values.installation) == values.installation:
            values.found_namespace = os.environ.get("KUBE_OVN_NS", "")
        settings = controller_settings(values)
    return state, notes, settings


def _has_only_applications(world: World, namespace: str) -> bool:
    """Files and a lab have no Deployment of the controller, so the pods must show what `--namespace` means."""
    pods = (world.get("Pod", key) for key in world.keys("Pod") if key.startswith(f"{namespace}/"))
    apps = {pod.metadata.label("app") for pod in pods if pod is not None}
    return bool(apps) and apps.isdisjoint(("kube-ovn-controller", "kube-ovn-cni"))


def remark_on_failures(state: ControllerState) -> None:
    """Report the objects that a dry run could not compile."""
    for failure in state.world.failures:
        if failure.step != DECODING:
            remark(f"not compiled: {failure.subject}: {failure.message}")
