"""The cgroups of real nodes: one for the lab in each hierarchy, with a child for each node.

A node sees its own cgroup as the root, so it cannot affect other cgroups of the host. `ovnbridge_lab.paths` lists the
lab's cgroups in a file, and they are removed when the lab stops.
"""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path

from ovnbridge_lab.errors import LabError

_NEEDED = ("cpu", "cpuset", "memory", "pids")
_PROCESSES_OF_NODE = 4


@dataclass(frozen=True)
class NodeGroups:
    """The cgroup directories of one node, one in each hierarchy."""

    roots: tuple[Path, ...]
    """The cgroups that the node sees as its roots."""
    daemons: tuple[Path, ...]
    """The cgroups of its daemons. In cgroup v2, a group that has processes cannot delegate controllers."""


def lab_groups(lab: str) -> list[Path]:
    """Return the path of the lab's cgroup in each hierarchy: under this process's in v1, at the root in v2."""
    return [parent / f"ovnbridge-lab.{lab}" for parent in _own_groups() or [_version_2()]]


def make_groups(tops: list[Path], nodes: tuple[str, ...]) -> dict[str, NodeGroups]:
    """Create the lab's cgroups, and those of each node under them."""
    for top in tops:
        _make(top)
        _weigh(top, _PROCESSES_OF_NODE * len(nodes))
        if _delegates(top):
            _delegate(top)
    groups = {}
    for node in nodes:
        roots = tuple(top / node for top in tops)
        daemons = tuple(root / "daemons" if _delegates(root.parent) else root for root in roots)
        for group in dict.fromkeys((*roots, *daemons)):
            _make(group)
        groups[node] = NodeGroups(roots, daemons)
    return groups


def joining(groups: tuple[Path, ...]) -> tuple[str, ...]:
    """Return the prefix that runs a command in these cgroups. It needs the lab's own mounts."""
    script = 'while [ "$1" != -- ]; do echo 0 > "$1/cgroup.procs"; shift; done; shift; exec "$@"'
    return ("sh", "-ec", script, "sh", *map(str, groups), "--")


def _make(group: Path) -> None:
    group.mkdir(exist_ok=True)
    if not _delegates(group):
        for path in (group / "cpuset.cpus", group / "cpuset.mems"):  # a new cpuset is empty
            if path.exists():
                path.write_text((group.parent / path.name).read_text())


def _weigh(group: Path, processes: int) -> None:
    """Give a cgroup v1 the CPU share of some processes. It competes with single processes, and would count as one."""
    shares = group / "cpu.shares"
    if shares.exists():
        shares.write_text(str(1024 * processes))


def _delegates(group: Path) -> bool:
    """Return whether this is a cgroup v2, which must enable controllers for its children."""
    return (group / "cgroup.controllers").exists()


def _own_groups() -> list[Path]:
    """Return this process's cgroup in each v1 hierarchy; none if the controllers are in v2."""
    mounts = [line.split() for line in Path("/proc/self/mountinfo").read_text().splitlines()]
    found = []
    controllers: set[str] = set()
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, names, path = line.split(":", 2)
        if not names:
            continue
        for mount in mounts:
            kind, options = mount[mount.index("-") + 1], mount[-1].split(",")
            if kind == "cgroup" and set(names.split(",")) <= set(options):
                # A container may see a part of the hierarchy only.
                inside = os.path.relpath(path, mount[3]) if path.startswith(mount[3]) else "."
                found.append(Path(mount[4]) / inside)
                controllers |= set(names.split(","))
                break
    return found if set(_NEEDED) <= controllers else []


def _version_2() -> Path:
    """Return the cgroup v2 root. Only the root may both have processes and delegate controllers."""
    root = Path("/sys/fs/cgroup")
    available = root / "cgroup.controllers"
    if not available.exists() or not set(_NEEDED) <= set(available.read_text().split()):
        raise LabError(f"real nodes need the control groups {', '.join(_NEEDED)} in {root}, and they are not there")
    _delegate(root)
    return root


def _delegate(group: Path) -> None:
    """Enable the controllers for a cgroup's children."""
    wanted = [name for name in (group / "cgroup.controllers").read_text().split() if name in (*_NEEDED, "io")]
    try:
        (group / "cgroup.subtree_control").write_text(" ".join(f"+{name}" for name in wanted))
    except OSError as error:
        raise LabError(f"cannot share out control groups in {group}: {error}") from error
