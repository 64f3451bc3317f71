"""The checks with packets: isolation, no side effects, open connections and recovery."""

from __future__ import annotations

import asyncio
import socket
from dataclasses import dataclass, replace

from tests.combinations import faults
from tests.combinations.addresses import NODES
from tests.combinations.expectations import Expectation, Probe, may_appear_outside
from tests.combinations.forwarding import HOSTS, Hop, Route, ways_out
from tests.combinations.model import Pod, Protocol
from tests.combinations.violations import Symptom, Violation

_BLOCKED_SECONDS = 0.5
"""How long a packet that must be blocked gets. A later arrival within the step counts too."""
_SERVICE_HOPS = {Hop.CLUSTER_IP, Hop.NODE_PORT}


@dataclass(frozen=True)
class Connection:
    probe: Probe
    route: Route
    client: socket.socket


def subject_of(probe, routes):
    """Describe a probe's kind of sender and its features, without names or addresses."""
    sender = "host" if probe.sender in HOSTS else "node" if probe.sender in NODES else "pod"
    hops = dict.fromkeys(hop for route in routes for hop in route.hops)
    if probe.claimed_source:
        return f"{sender} with another's address"
    if probe.next_hop:
        return f"{probe.sender} through a neighbour"
    return ", ".join((sender, *hops))


class StepTraffic:
    """The packets of one step. `patience` returns the seconds for which to wait before reporting a violation."""

    def __init__(self, prober, cluster, expected, patience):
        self._prober = prober
        self._cluster = cluster
        self._expected = expected
        self._patience = patience
        self._sent = []
        self._denied_connections = []
        self._violations = []
        self.answered = {}
        """For each probe, whether a reply came."""
        self.connections = []
        """The TCP connections that this step leaves open."""

    async def send_allowed(self, *, after_fault):
        """Send each probe that must be answered, until it is. After small datagrams come full-size ones."""
        symptom = Symptom.NO_RECOVERY if after_fault else Symptom.UNANSWERED
        required = [probe for probe, expectation in self._expected.items() if expectation.required]
        await asyncio.gather(*(self._insist(probe, self._expected[probe], symptom) for probe in required))
        datagrams = [probe for probe in required if probe.protocol is Protocol.UDP and self.answered[probe]]
        await asyncio.gather(*map(self._insist_at_full_size, datagrams))

    async def send_others(self):
        """Send each other probe exactly once. The allowed ones have filled the neighbour caches by now."""
        others = [probe for probe, expectation in self._expected.items() if not expectation.required]
        await asyncio.gather(*(self._attempt(probe, self._expected[probe], _BLOCKED_SECONDS) for probe in others))

    async def use_connections(self, connections, fault):
        """Send on the connections that the previous step opened."""
        await asyncio.gather(*(self._use(connection, fault) for connection in connections))

    def violations(self, private_packets):
        """Return the violations of the step. Call it last, so that late arrivals count."""
        violations = list(self._violations)
        for probe, expectation, message in self._sent:
            unexplained = [arrival for arrival in message.arrivals if not expectation.route_of(*arrival)]
            violations += [_wrong_arrival(probe, expectation, arrival) for arrival in unexplained]
        for connection, message in self._denied_connections:
            if message.arrivals:
                violations.append(_violation(Symptom.CONNECTION_CONTINUES, connection.probe, [connection.route]))
        for packet in private_packets:
            if not may_appear_outside(self._cluster, packet.source, packet.destination):
                detail = f"{packet.source} to {packet.destination}, {packet.summary}, on the network {packet.network}"
                violations.append(Violation(Symptom.PRIVATE_ADDRESS_OUTSIDE, self._way_out_of(packet.source), detail))
        return violations

    async def _attempt(self, probe, expectation, seconds):
        message = self._prober.new_message()
        self._sent.append((probe, expectation, message))
        client = await self._prober.open(probe)
        await self._prober.send(probe, client, message, seconds)
        self.answered[probe] = message.answered
        route = expectation.route_of(*message.arrivals[0]) if message.answered else None
        if route and route.certain and probe.protocol is Protocol.TCP:
            self.connections.append(Connection(probe, route, client))
        else:
            client.close()
        return message

    async def _insist_at_full_size(self, probe):
        await self._insist(replace(probe, full_size=True), self._expected[probe], Symptom.FULL_SIZE_LOST)

    async def _insist(self, probe, expectation, symptom):
        violation = _violation(symptom, probe, expectation.routes)
        first_attempt = asyncio.get_running_loop().time()
        patience = self._patience(violation)
        seconds = 0.4
        while True:
            began = asyncio.get_running_loop().time()
            message = await self._attempt(probe, expectation, seconds)
            if message.answered:
                return
            if asyncio.get_running_loop().time() > first_attempt + patience:
                violation = replace(violation, request_arrived=bool(message.arrivals))
                lost = "the reply is lost" if message.arrivals else "the request is lost"
                if violation.impossible_mtu is not None:
                    lost += f", and its sender gets an ICMPv6 error with the MTU {violation.impossible_mtu}"
                self._violations.append(replace(violation, detail=f"{probe}: {lost}"))
                return
            # A rejected attempt returns at once.
            await asyncio.sleep(began + seconds / 2 - asyncio.get_running_loop().time())
            seconds = min(1.5 * seconds, 3)
            if message.impossible_mtu is not None:
                violation = replace(violation, impossible_mtu=message.impossible_mtu)
                patience = self._patience(violation)

    async def _use(self, connection, fault):
        probe, route = connection.probe, connection.route
        if any(name not in (*HOSTS, *NODES) and name not in self._cluster for name in (probe.sender, route.receiver)):
            return
        if any(self._is_unprobed_host(name) for name in (probe.sender, route.receiver)):
            return
        expectation = self._expected.get(probe, Expectation())
        message = self._prober.new_message()
        if route in expectation.routes and not faults.may_end_connections(fault, route):
            violation = replace(_violation(Symptom.CONNECTION_BROKEN, probe, [route]), fault=fault)
            await self._prober.send_again(connection.client, message, self._patience(violation))
            if not message.answered:
                self._violations.append(violation)
        elif _is_denied(route, expectation):
            self._denied_connections.append((connection, message))
            await self._prober.send_again(connection.client, message, _BLOCKED_SECONDS)

    def _is_unprobed_host(self, name):
        """Return whether this is the host of a physical network that has no Subnet. It still exists, and answers."""
        return name.startswith("host-") and name.removeprefix("host-") not in self._cluster

    def _way_out_of(self, address):
        for pod in self._cluster.all(Pod):
            if self._cluster.address_of(pod, address.version) == address:
                hops = [way.hops[0] for way in ways_out(self._cluster, pod, address.version)]
                return ", ".join(("pod", *hops))
        return "no pod"


def _is_denied(route, expectation):
    if any(other.receiver == route.receiver for other in expectation.routes):
        return False
    if any(other.receiver == route.receiver for other in expectation.denied):
        return True
    # As with kube-proxy, a connection stays when its endpoint or its Service goes, or a port gets another server.
    has_other_server = bool(expectation.routes or expectation.denied)
    return _SERVICE_HOPS.isdisjoint(route.hops) and not has_other_server


def _violation(symptom, probe, routes):
    return Violation(symptom, subject_of(probe, routes), str(probe), probe)


def _wrong_arrival(probe, expectation, arrival):
    to_receiver = [route for route in expectation.routes if route.receiver == arrival.receiver]
    symptom = Symptom.WRONG_SOURCE if to_receiver else Symptom.ARRIVED
    violation = _violation(symptom, probe, to_receiver or expectation.denied)
    return replace(violation, detail=f"{probe}: {arrival.receiver} gets it from {arrival.source}")
