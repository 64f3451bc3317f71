"""The inputs that the operator commands share: a cluster or files, OVN's databases, and the controller's flags."""

from __future__ import annotations

import argparse
import os
import shlex
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NoReturn

from ovnbridge import output
from ovnbridge.controller import SB_COLUMNS, ControllerState
from ovnbridge.operations.sources.files import InputError, Notes, from_files
from ovnbridge.operations.sources.live import from_cluster
from ovnbridge.output import FAILED, remark
from ovnbridge.ovn.remotes import northbound_remotes, southbound_remotes, tls_files
from ovnbridge.roles.controller_flags import FLAGS, flag_problems, flags_of
from ovnbridge.settings import FLAGS_VARIABLE, KLOG_FLAGS, parse


def add_options(parser: argparse.ArgumentParser, *, with_output: bool = True) -> None:
    """Add the options that name the inputs, and by default `--output`."""
    parser.add_argument("--from-dir", type=Path, help="read manifests or a dump: a directory, one file, or a sysdump")
    parser.add_argument("--nb", help="OVN NB remotes; with --from-dir, a database file or its JSON dump")
    parser.add_argument("--sb", default="", help="OVN SB remotes; with --from-dir, a database file or its JSON dump")
    parser.add_argument("--kubeconfig", default="", help="kubeconfig of the cluster; not used with --from-dir")
    if with_output:
        output.add_option(parser)

    def error(message: str) -> NoReturn:
        parser.print_usage(sys.stderr)
        parser.exit(FAILED, f"{parser.prog}: error: {message}\n")  # argparse's status 2 would mean a negative result

    parser.error = error  # type: ignore[method-assign]


def add_namespace(parser: argparse.ArgumentParser) -> None:
    """Add `--namespace`, which `given_flags` turns into the controller's flag `--pod-namespace`."""
    parser.add_argument(
        "-n",
        "--namespace",
        dest="installation",
        metavar="NAMESPACE",
        default=os.environ.get("KUBE_OVN_NS", ""),
        help="namespace in which ovnbridge is installed (default: $KUBE_OVN_NS, $POD_NAMESPACE or kube-system)",
    )


def given_flags(values: argparse.Namespace) -> list[str]:
    """Return the controller's flags, followed by those on the command line. Raises InputError.

    They come from the environment or, if it has none, from the controller process of this container.
    """
    try:
        inherited = shlex.split(os.environ.get(FLAGS_VARIABLE, ""))
    except ValueError as error:
        raise InputError(f"{FLAGS_VARIABLE}: {error}") from error
    if not inherited and getattr(values, "from_dir", None) is None:
        inherited = _flags_of_first_process()
    if installation := getattr(values, "installation", ""):
        inherited.append(f"--pod-namespace={installation}")
    return [*inherited, *values.rest]


def _flags_of_first_process(path: Path = Path("/proc/1/cmdline")) -> list[str]:
    """Return the flags of the container's first process if it is the controller. `kubectl ko` runs commands there."""
    try:
        return flags_of(path.read_text(errors="replace").split("\0")[:-1])
    except OSError:
        return []


def controller_settings(values: argparse.Namespace) -> argparse.Namespace:
    """Parse and validate the controller's flags. Raises InputError."""
    settings, rest = parse((*FLAGS, *KLOG_FLAGS), given_flags(values), prog=f"ovnbridge {values.command}")
    if rest:
        raise InputError(f"unknown arguments: {' '.join(rest)}")
    if problems := "; ".join(flag_problems(settings)):
        raise InputError(problems)
    return settings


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
        state, notes = await from_cluster(
            values.kubeconfig,
            northbound_remotes(values.nb or settings.ovn_nb_addr),
            southbound_remotes(values.sb or settings.ovn_sb_addr),
            sb_columns,
            tls_files(settings),
            nb_needed=nb_needed,
        )
    if notes.nb_problem:
        remark(f"not examined: {notes.nb_problem}")
    for warning in notes.warnings:
        remark(f"ignored: {warning}")
    for problem in notes.problems:
        remark(f"cannot be read: {problem}")
    return state, notes, settings
