"""The states, the changes between them, and which connections each state allows. It imports nothing from ovnbridge.

The rules are those of Kubernetes and of docs/operations/tenancy.md.
"""

from __future__ import annotations

import random
from dataclasses import dataclass, replace
from typing import NamedTuple

APPLICATIONS = ("plain", "team")
"""The namespace in the default VPC, and the one in a tenant network."""
PODS = {"blue": "node2", "green": "node1"}
MACHINE = "red"
"""The colour of the server that is a virtual machine."""
SERVERS = (*PODS, MACHINE)
DAEMON_PORTS = {"exporter": 9100, "health": 31000, "proxy": 31001}
"""A process of each node listens on these, and a hostile tenant asks for them."""
PAUSES = ("", "controller", "northd", "cni-node1", "cni-node2")


@dataclass(frozen=True)
class State:
    """The tenants `importer` and `stray` import both applications. `stray` deletes its network and keeps its pod.

    `friend` lists `team` as its peer. `team` can list it too, and can lead its public address to its machine.
    """

    selected: str = "blue"
    unready: frozenset[str] = frozenset()
    rollouts: tuple[int, ...] = (0, 0)
    has_second_port: bool = False
    is_shared: bool = True
    has_network_policy: bool = False
    has_admin_deny: bool = False
    class_allows_imports: bool = True
    importer_imports: bool = True
    importer_egress: str = "Node"
    team_egress: str = "Node"
    stray_is_deleted: bool = False
    stray_imports: bool = True
    hostile: frozenset[str] = frozenset()
    daemon_restarts: int = 0
    migrations: int = 0
    is_peered: bool = False
    is_published: bool = False

    def pod_of(self, colour):
        return colour if colour == MACHINE else f"{colour}-{self.rollouts[SERVERS.index(colour)]}"


class Path(NamedTuple):
    """`target` is `cluster-ip`, `node-port`, a server's colour, `public`, `outside`, or a name of `DAEMON_PORTS`."""

    client: str
    target: str
    application: str = ""

    def __str__(self):
        return f"{self.client} -> {self.application} {self.target}".replace("  ", " ")


def _paths():
    for application in APPLICATIONS:
        for client in (f"{application}/peer", "other/app", "importer/app", "stray/app"):
            yield Path(client, "cluster-ip", application)
        for client in (f"{application}/peer", "importer/app"):
            yield from (Path(client, colour, application) for colour in SERVERS)
        yield Path("outside", "node-port", application)
    yield from (Path("friend/app", target, "team") for target in (*SERVERS, "cluster-ip"))
    yield Path("friend/app", "outside")
    yield Path("outside", "public", "team")
    yield Path("importer/app", "outside")
    for daemon in DAEMON_PORTS:
        yield from (Path(client, daemon) for client in ("outside", "importer/app"))


PATHS = tuple(_paths())


def is_permitted(state, path):
    """Return whether the grants and the policies let a client use a path, if a server is there."""
    space = path.client.partition("/")[0]
    if space == "friend":  # A peering lends neither egress nor a Service.
        return state.is_peered and path.target in SERVERS and not state.has_network_policy
    if path.target == "public":
        return state.is_published and not state.has_network_policy
    if not path.application:
        return state.importer_egress != "None" if path.target == "outside" else space == "outside"
    has_grant = {
        "importer": state.is_shared and state.importer_imports and state.class_allows_imports,
        "stray": state.is_shared and state.stray_imports,
        "other": state.is_shared or path.application == "plain",
    }.get(space, True)
    is_isolated = state.has_network_policy and space in ("other", "outside")
    is_denied = state.has_admin_deny and space in ("other", path.application)
    return has_grant and not is_isolated and not is_denied


def server_of(state, path):
    """Return who answers a new connection on a permitted path, or ""."""
    if not path.application:
        return path.target
    if path.target == "public":
        return MACHINE
    if path.target not in SERVERS:
        return "" if state.selected in state.unready else state.pod_of(state.selected)
    is_reached = path.client.startswith((path.application, "friend")) or path.target == state.selected
    return state.pod_of(path.target) if is_reached else ""


def answer(state, path):
    """Return who answers a new connection, or ""."""
    return server_of(state, path) if is_permitted(state, path) else ""


def has_verdict(state, path):
    """Return whether a connection either works or is dropped. A tenant's pod without a grant counts as outside."""
    is_unknown = path.application == "team" and path.target in SERVERS and not is_permitted(state, path)
    return bool(server_of(state, path)) and not is_unknown


def survives(before, after, path, server):
    """Return whether an open connection outlasts a change. Only a grant, a policy or its server's end closes it."""
    if not is_permitted(after, path):
        return False
    if path.target == "outside":
        return before.importer_egress == after.importer_egress
    if not path.application:
        return before.daemon_restarts == after.daemon_restarts
    return server in map(after.pod_of, SERVERS)


def changes(state):
    """Return the next state for each change, with its weight."""
    colour = next(other for other in SERVERS if other != state.selected)
    allows = not state.class_allows_imports
    found = {
        "selector": (3, {"selected": colour}),
        "selector of the machine": (1.5, {"selected": MACHINE}),
        "migration": (2, {"migrations": state.migrations + 1}),
        "probe": (4, {"unready": state.unready ^ ({state.selected} - {MACHINE})}),
        "port": (1, {"has_second_port": not state.has_second_port}),
        "network policy": (2, {"has_network_policy": not state.has_network_policy}),
        "admin deny": (2, {"has_admin_deny": not state.has_admin_deny}),
        "grant": (1 if state.is_shared else 8, {"is_shared": not state.is_shared}),
        "import": (1 if state.importer_imports else 8, {"importer_imports": not state.importer_imports}),
        "class": (
            6 if allows else 2,
            {"class_allows_imports": allows, "stray_imports": allows and not state.stray_is_deleted},
        ),
        "deletion": (
            2,
            {
                "stray_is_deleted": not state.stray_is_deleted,
                "stray_imports": state.class_allows_imports if state.stray_is_deleted else state.stray_imports,
            },
        ),
        "peering": (1 if state.is_peered else 4, {"is_peered": not state.is_peered}),
        "public address": (1 if state.is_published else 4, {"is_published": not state.is_published}),
        "daemon restart": (1, {"daemon_restarts": state.daemon_restarts + 1}),
    }
    for number, name in enumerate(PODS):
        rollouts = tuple(count + (index == number) for index, count in enumerate(state.rollouts))
        found[f"rollout of {name}"] = (0.5, {"rollouts": rollouts, "unready": state.unready - {name}})
    for name in DAEMON_PORTS:
        found[f"hostile {name}"] = (0.5, {"hostile": state.hostile ^ {name}})
    for field in ("importer_egress", "team_egress"):
        for mode in {"None", "Node", "Dedicated"} - {getattr(state, field)}:
            found[f"{field} {mode}"] = (0.4, {field: mode})
    return {name: (weight, replace(state, **fields)) for name, (weight, fields) in sorted(found.items())}


class Step(NamedTuple):
    change: str
    paused: str = ""


def steps(seed):
    """Yield steps without end."""
    choose = random.Random(seed)
    state = State()
    while True:
        possible = changes(state)
        (change,) = choose.choices(list(possible), [weight for weight, _ in possible.values()])
        yield Step(change, choose.choice(PAUSES))
        state = possible[change][1]
