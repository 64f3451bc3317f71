"""Polls the agents for new records, names them, and keeps the newest flows for any number of clients."""

from __future__ import annotations

import asyncio
import time
from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from itertools import islice
from typing import Final, get_args

import msgspec

from ovnbridge.compile.options import Options
from ovnbridge.engine.world import Index, World
from ovnbridge.model.address import host_family
from ovnbridge.model.flows.flow import Flow, port_label
from ovnbridge.model.flows.sampling import direction_of, is_rule_number, sampling_of, verdict_of
from ovnbridge.model.flows.traffic import protocol_name
from ovnbridge.model.flows.wire import MAX_RECORDS, Answer, Record, Request, Ring, ring_of
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.names import annotation
from ovnbridge.operations.flows import addresses
from ovnbridge.operations.flows.agents import AGENT_PORT, Agent, Agents, NoAnswer
from ovnbridge.operations.flows.coverage import note_left_out, shortened
from ovnbridge.operations.flows.flow import EVERY_FLOW, FlowFilter, FlowPage, Gap, NodeRecords, NodeState
from ovnbridge.operations.flows.rules import Rules

_AGENTS: Final = Index(
    "flow-agents", "Pod", lambda pod: (pod.metadata.namespace,) if pod.metadata.label("app") == "kube-ovn-cni" else ()
)
INDEXES: Final = (*addresses.INDEXES, _AGENTS)
"""The indexes that the World must have, in addition to the controller's."""

OFF: Final = "Flow records are switched off. Set the chart value ovnbridge.flowRecords to all or policies."
NO_SAMPLING: Final = "This OVN has no sampling. Flow records need OVN 24.09 or later."
_PAUSED: Final = "The node has paused its records, because it had more samples than --flow-sample-limit."
_STARTING: Final = "The agent has not started to record yet."
_INTERVAL: Final = 0.4
"""Clients that read within this many seconds share one poll."""
_PATIENCE: Final = 0.5
"""The seconds that a read waits for answers. A later read takes those of slower agents."""
_RETRY_SECONDS: Final = 3.0
_PER_POLL: Final = 10_000
_SLICE: Final = 200
_MAX_FILTER_LENGTH: Final = 10_000


@dataclass(frozen=True, kw_only=True)
class Scope:
    """What a reader collects: the flows that `only` selects, starting with each node's last `backlog` records.

    It keeps the newest `keep` flows. A small cluster gives more: its nodes share `shared_backlog`. With `per_ring`, all
    three numbers apply to allowed connections, to drops and to other traffic separately.
    """

    only: FlowFilter = EVERY_FLOW
    backlog: int = 2000
    keep: int = 50_000
    shared_backlog: int = 0
    per_ring: bool = False


@dataclass
class _Node:
    """What the reader knows about one agent."""

    shown: NodeRecords
    cursor: Request = field(default_factory=Request)
    missed: int = 0
    incomplete: dict[Ring, datetime] = field(default_factory=dict)
    """The time of the last record of each ring that this reader has not received in the agent's current run."""
    asking: asyncio.Task[Answer] | None = None
    retry_at: float = 0.0


class ClusterFlows:
    """A `FlowReader` of a running cluster. `world` must follow the cluster's objects."""

    def __init__(
        self, world: World, agents: Agents, options: Options, scope: Scope, agent_port: int = AGENT_PORT
    ) -> None:
        self._world = world
        self.lookup = world.get
        self._agents = agents
        self._scope = scope
        self._port = agent_port
        self._namespace = options.namespace
        self._rules = Rules(world, options)
        self._addresses = addresses.Addresses(world, options.cluster_router)
        self._nodes: dict[str, _Node] = {}
        self._flows: deque[Flow] = deque()
        self._cursor = 0
        """The number of flows that were ever added."""
        self._left_out = 0
        """The records of the first poll that exceeded the backlog."""
        self._discarded: dict[Ring, datetime] = {}
        """The time of the newest flow of each ring that exceeded `keep` within one poll."""
        self._forgotten: dict[Ring, datetime] = {}
        """The same for the flows that later polls have displaced."""
        self._polled: float | None = None
        self._polling: asyncio.Task[None] | None = None

    async def read(self, after: int = 0, wanted: FlowFilter = EVERY_FLOW, limit: int = 1000) -> FlowPage:
        """Implement `FlowReader.read`. A cursor that this reader has not returned counts as 0."""
        if self._polling is None or (self._polling.done() and time.monotonic() - (self._polled or 0) >= _INTERVAL):
            self._polling = asyncio.create_task(self._poll())
        await asyncio.shield(self._polling)  # A client that leaves must not interrupt the poll of the others.
        after = after if 0 <= after <= self._cursor else 0
        newer = [flow for flow in islice(reversed(self._flows), self._cursor - after) if wanted.matches(flow)]
        displaced = max(self._cursor - len(self._flows) - after, 0)
        forgotten = displaced + (0 if after else self._left_out)
        left_out = dict(self._forgotten) if displaced else {}
        note_left_out(left_out, newer[limit:])
        nodes = (shortened(node.shown, self._discarded) for _, node in sorted(self._nodes.items()))
        return FlowPage(
            flows=tuple(reversed(newer[:limit])),
            cursor=self._cursor,
            nodes=tuple(shortened(node, left_out) for node in nodes),
            omitted=max(len(newer) - limit, 0) + forgotten,
        )

    async def close(self) -> None:
        """End the requests in flight."""
        running = (self._polling, *(node.asking for node in self._nodes.values()))
        tasks = [task for task in running if task is not None]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def _poll(self) -> None:
        """Ask each idle agent for new records. After the first poll, a slow agent does not delay the others."""
        first = self._polled is None
        self._polled = time.monotonic()
        agents = {agent.node: agent for agent in self._find_agents() if self._scope.only.node in ("", agent.node)}
        for name in self._nodes.keys() - agents.keys():
            self._abandon(self._nodes.pop(name))
            self._addresses.learn(name, (), complete=True)
        for name in agents.keys() - self._nodes.keys():
            self._nodes[name] = _Node(NodeRecords(node=name, state="unreachable", reason="The agent has not answered."))
        if (why := why_none(self._world)) is not None:
            for name, node in self._nodes.items():
                self._abandon(node)
                node.shown = NodeRecords(node=name, state=why[0], reason=why[1])
            return
        await self._rules.settle(time.monotonic())
        request = await self._first_request(agents) if first else self._request(_PER_POLL)
        agent_share = self._scope.shared_backlog // max(len(agents), 1)
        backlog = min(max(self._scope.backlog, agent_share), MAX_RECORDS)
        for name, node in self._nodes.items():
            if node.asking is None and time.monotonic() >= node.retry_at:
                cursor = {key: getattr(node.cursor, key) for key in ("run", "after", "changes")}
                limit = backlog if self._scope.per_ring or not node.cursor.run else request.limit
                node_request = msgspec.structs.replace(request, **cursor, limit=limit)
                node.asking = asyncio.create_task(self._agents.ask(agents[name], node_request))
        if asking := [node.asking for node in self._nodes.values() if node.asking is not None]:
            await asyncio.wait(asking, timeout=None if first else _PATIENCE)
        records = []
        for name, node in self._nodes.items():
            records += [(name, record) for record in self._take_answer(name, node)]
        await self._add(records)

    def _abandon(self, node: _Node) -> None:
        if node.asking is not None:
            node.asking.cancel()
            node.asking.add_done_callback(lambda task: task.cancelled() or task.exception())
            node.asking = None

    def _find_agents(self) -> Iterator[Agent]:
        pods = (self._world.get("Pod", key) for key in sorted(self._world.lookup(_AGENTS.name, self._namespace)))
        by_node = {pod.spec.node_name: pod for pod in pods if isinstance(pod, Pod) and not pod.metadata.deleting}
        for name in self._world.keys("Node"):
            node = self._world.get("Node", name)
            pod = by_node.get(name)
            assert isinstance(node, Node)
            internal_ips = (entry.address for entry in node.status.addresses or () if entry.type == "InternalIP")
            if node.metadata.annotation(annotation("chassis")):  # an agent has run there
                port = _probe_port(pod) if pod is not None else 0
                host = next(filter(host_family, internal_ips), "")
                yield Agent(name, host, port or self._port, pod.metadata.name if pod else "")

    def _request(self, limit: int) -> Request:
        only = self._scope.only
        subnets = self._addresses.subnets(only.vpc) if only.vpc else None
        return Request(
            limit=limit,
            per_ring=self._scope.per_ring,
            verdict=only.verdict,
            port=only.port,
            subnets=subnets,
            traffic=only.traffic,
            direction=only.direction,
            protocol=only.protocol,
            cidr=only.address,
            until=only.until.timestamp() if only.until is not None else 0,
        )

    async def _first_request(self, agents: dict[str, Agent]) -> Request:
        """Return the request for the backlog. Agents know only their own pods, so names become addresses first."""
        request = self._request(0)
        only = self._scope.only
        if not (only.namespace or only.pod):
            return request
        asked = (self._agents.ask(agent, request) for agent in agents.values())
        for name, answer in zip(agents, await asyncio.gather(*asked, return_exceptions=True)):
            if isinstance(answer, Answer):
                self._addresses.learn(name, answer.holders, complete=True)
        known = self._addresses.of_pods(only.namespace, only.pod)
        return msgspec.structs.replace(request, addresses=known) if len(known) <= _MAX_FILTER_LENGTH else request

    def _take_answer(self, name: str, node: _Node) -> list[Record]:
        """Take an agent's answer if it has arrived, and return its records."""
        if node.asking is None or not node.asking.done():
            return []
        task = node.asking
        node.asking = None
        try:
            answer = task.result()
        except NoAnswer as error:
            node.retry_at = time.monotonic() + _RETRY_SECONDS
            node.shown = replace(node.shown, state=error.state, reason=str(error))
            return []
        self._addresses.learn(name, answer.holders, complete=answer.run != node.cursor.run)
        if not node.cursor.run:
            self._left_out += answer.omitted
        elif not self._scope.per_ring:  # such a reader polls only on demand, and the period shows what it missed
            node.missed += answer.omitted + answer.overwritten
        node.incomplete = (node.incomplete if answer.run == node.cursor.run else {}) | _ring_starts(answer)
        node.cursor = Request(run=answer.run, after=answer.serial, changes=answer.changes)
        node.shown = shortened(_node_records(name, answer, node.missed), node.incomplete)
        return [record for record in answer.records if is_rule_number(record.rule)]

    async def _add(self, records: list[tuple[str, Record]]) -> None:
        records.sort(key=lambda entry: entry[1].time)
        await self._rules.settle(time.monotonic())
        newest = self._newest(records)
        for count, (node, record) in enumerate(newest, 1):
            flow = self._flow_of(node, record)
            if self._scope.only.matches(flow):
                self._flows.append(flow)
                self._cursor += 1
            if not count % _SLICE:
                await asyncio.sleep(0)
        excess = len(self._flows) - max(self._scope.keep, len(newest))
        note_left_out(self._forgotten, [self._flows.popleft() for _ in range(excess)])

    def _newest(self, records: list[tuple[str, Record]]) -> list[tuple[str, Record]]:
        """Return the newest `keep` of the sorted records, and note where the others end."""
        counts: Counter[str] = Counter()
        kept = []
        for node, record in reversed(records):
            ring = ring_of(record)
            group = ring if self._scope.per_ring else ""
            counts[group] += 1
            if counts[group] <= self._scope.keep:
                kept.append((node, record))
            else:
                moment = _moment(record.time)
                self._discarded[ring] = max(moment, self._discarded.get(ring, moment))
        self._left_out += len(records) - len(kept)
        return kept[::-1]

    def _flow_of(self, node: str, record: Record) -> Flow:
        """Name a record's endpoints and policies as they were at its time."""
        source = self._addresses.endpoint(record.source, record.source_port, record.subnet, record.time)
        destination = self._addresses.endpoint(record.destination, record.destination_port, record.subnet, record.time)
        direction = direction_of(record.rule)
        end = destination if direction == "ingress" else source
        policies, explanation = self._rules.decision(record.rule, end, record.time)
        protocol = protocol_name(record.protocol)
        frontends = self._addresses.frontends_of(destination)
        return Flow(
            time=_moment(record.time),
            node=node,
            vpc=self._addresses.vpc(record.subnet),
            source=source,
            destination=frontends.destination(source, destination, port_label(protocol, destination.port)),
            protocol=protocol,
            direction=direction,
            verdict=verdict_of(record.rule),
            packets=record.packets,
            policies=policies,
            explanation=explanation,
            traffic=record.traffic,
            handshake=record.handshake,
        )


def why_none(world: World) -> tuple[NodeState, str] | None:
    """Return why no node of a cluster has flow records, or None if a subnet has them."""
    subnets = filter(None, (world.get("Subnet", name) for name in world.keys("Subnet")))
    samplings = (sampling_of(subnet.metadata) for subnet in subnets)
    sampled = [sampling for sampling in samplings if sampling is not None]
    if any(sampling.tunnel_key for sampling in sampled):
        return None
    return ("no-sampling", NO_SAMPLING) if sampled else ("off", OFF)


def _probe_port(pod: Pod) -> int:
    probes = (container.readiness_probe for container in pod.spec.containers or ())
    ports = (probe.http_get.port for probe in probes if probe is not None and probe.http_get is not None)
    return next((port for port in ports if isinstance(port, int)), 0)


def _node_records(name: str, answer: Answer, missed: int) -> NodeRecords:
    gaps = tuple(Gap(start=_moment(start), end=None if end is None else _moment(end)) for start, end in answer.gaps)
    if answer.since is None:
        return NodeRecords(node=name, state="off", reason=_STARTING)
    shown = NodeRecords(
        node=name,
        state="recording",
        since=_moment(answer.started or answer.since),
        until=max(_moment(time.time()), _moment(answer.since)),
        lost=answer.lost + missed,
        gaps=gaps,
    )
    if gaps and gaps[-1].end is None:
        return replace(shown, state="paused", reason=_PAUSED)
    return shown


def _ring_starts(answer: Answer) -> dict[Ring, datetime]:
    """Return where the answer's rings begin. An agent of 0.2.0 only counts the records that it leaves out."""
    if answer.started is not None or not (answer.omitted or answer.overwritten):
        return {ring: _moment(seconds) for ring, seconds in answer.incomplete.items()}
    seconds = answer.records[0].time if answer.records else time.time()
    return dict.fromkeys(get_args(Ring), _moment(seconds))


def _moment(seconds: float) -> datetime:
    """Convert a time from an agent. A node cannot make the reader fail with an impossible one."""
    return datetime.fromtimestamp(round(min(max(seconds, 0), 2**32), 3), UTC)
