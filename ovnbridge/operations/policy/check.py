"""`ovnbridge policy check`: reports whether one connection is allowed, and which object decides that."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from ovnbridge.controller import ControllerState
from ovnbridge.operations.paths.evaluate import Unreadable
from ovnbridge.operations.paths.path import Flow, Path
from ovnbridge.operations.paths.reachability import End
from ovnbridge.operations.paths.topology import Topology
from ovnbridge.operations.paths.walk import Walker
from ovnbridge.operations.policy.endpoints import Ends, Target
from ovnbridge.operations.policy.network import WantedNetwork
from ovnbridge.operations.sources.files import InputError
from ovnbridge.output import NEGATIVE, Result


class Checked(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, rename={"source": "from", "target": "to"}):
    """The result of `policy check`. For a Service, it describes an unreachable backend if there is one."""

    source: str
    target: str
    port: str
    allowed: bool
    because: tuple[str, ...]
    limits: tuple[str, ...]
    backends: int
    reached: int
    """How many of the backends can be reached."""
    service: str = ""


class Checker:
    """Checks connections in one controller state. The state must not change while this object is in use."""

    def __init__(self, state: ControllerState, namespace: str = "") -> None:
        self.topology = Topology(state)
        self.ends = Ends(state, self.topology.reach, namespace, self.topology)
        network = WantedNetwork(self.topology)
        self._walker = Walker(self.topology, network, network.eip_entry)

    def paths(self, source: End, target: Target) -> list[Path]:
        """Return the paths of a connection, in each address family that both endpoints have. Raises InputError."""
        pairs = [(source.address(version), target.end.address(version)) for version in (4, 6)]
        flows = [Flow(*pair, target.protocol, target.port) for pair in pairs if all(pair)]
        if not flows:
            nothing = Path(flow=Flow("", "", target.protocol, target.port))
            return [nothing.stopped("dropped", "they have no address family in common")]
        try:
            return [path for flow in flows for path in self._walker.paths(source, target.end, flow)]
        except Unreadable as error:
            raise InputError(f"cannot evaluate the match {error}: use `ovnbridge trace`, which queries OVN") from error


def check(checker: Checker, source: str, target: str, port: str) -> Result[Checked]:
    """Check a connection between two endpoints, given as on the command line. Raises InputError."""
    start = checker.ends.end(source)
    topology = checker.topology
    targets = checker.ends.targets(target, port, start)
    results = []
    for candidate in targets:
        results += [(path, candidate) for path in checker.paths(start, candidate)]
    path, worst = min(results, key=lambda answer: answer[0].arrives)

    def name(path: Path, target: Target) -> str:
        if not path.service or path.flow.target in target.end.addresses:
            return target.end.name
        backend = topology.holder(path.flow.target, topology.vpc(start.switch))
        return backend.owner if backend is not None and backend.owner else path.flow.target

    backends = {name(*answer) for answer in results}
    unreached = {name(*answer) for answer in results if not answer[0].arrives}
    limits = dict.fromkeys(limit for checked_path, _ in results for limit in checked_path.limits)
    checked = Checked(
        source=start.name,
        target=name(path, worst),
        port=f"{path.flow.protocol}/{path.flow.port}" if path.flow.port else path.flow.protocol,
        allowed=path.arrives,
        because=path.because or ("no policy applies",),
        limits=(*limits, *_unwanted_acls(topology)),
        backends=len(backends),
        reached=len(backends - unreached),
        service=path.service or worst.service,
    )
    return Result(checked, _lines, 0 if checked.allowed else NEGATIVE)


def _unwanted_acls(topology: Topology) -> Iterator[str]:
    desired = topology.state.engine.desired
    keys = topology.state.replica.keys("ACL")
    if count := sum(desired.row("ACL", key) is None and topology.stays("ACL", key) for key in keys):
        yield f"OVN also has {count} ACLs of invalid objects or other programs; only `ovnbridge trace` evaluates them"


def _lines(checked: Checked) -> Iterator[str]:
    target = checked.target
    if checked.service and not target.startswith("Service "):
        target = f"Service {checked.service} → {target}"
    verdict = "allowed" if checked.allowed else "denied"
    yield f"{verdict}: {checked.source} → {target} {checked.port}"
    yield from (f"  {line}" for line in checked.because)
    if checked.reached and not checked.allowed:
        yield f"  {checked.reached} of {checked.backends} pods behind the Service can be reached"
    yield from (f"  note: {limit}" for limit in checked.limits)
