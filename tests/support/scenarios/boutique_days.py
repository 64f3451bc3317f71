"""Three days of Online Boutique as an export. The flows are generated from the calls in its manifest.

Traffic follows the time of day. Outside clients reach the frontend, and five workloads call outside addresses. On the
second day, a policy cuts off the payment service for 90 minutes. A scanner probes the frontend on each night.
"""

from __future__ import annotations

import math
import random
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import msgspec
import yaml

from ovnbridge.model.flows.flow import Coverage, Endpoint, Flow, Period, Policy
from tests.support.scenarios import boutique

START = datetime(2026, 1, 27, tzinfo=UTC)
MINUTES = 3 * 24 * 60
OUTAGE = range(38 * 60, 39 * 60 + 30)
"""The minutes in which the payment service is cut off."""
NODES = ("node1", "node2")
SILENT = "adservice"
"""A workload without flows."""
_CALLS_A_MINUTE = {"frontend": 0.9, "loadgenerator": 1.5, "cartservice": 1.2, "recommendationservice": 0.6}
_OUTSIDE_CLIENTS = ("checkoutservice", "currencyservice", "emailservice", "paymentservice", "shippingservice")


class _Export:
    def __init__(self):
        self.flows = []
        self.random = random.Random(1)
        self.target_ports = {}
        self.pods = {}
        for document in boutique.objects():
            name = document["metadata"]["name"]
            if document["kind"] == "Service":
                self.target_ports[name] = document["spec"]["ports"][0]["targetPort"]
            elif document["kind"] == "Deployment":
                self.pods[name] = self._pod(name, document["spec"]["template"]["metadata"]["labels"])

    def _pod(self, name, labels):
        suffix = "".join(self.random.choices("bcdfghjklmnpqrstvwxz2456789", k=15))
        return Endpoint(
            address=f"10.16.0.{len(self.pods) + 10}",
            namespace=boutique.NAMESPACE,
            pod=f"{name}-{suffix[:10]}-{suffix[10:]}",
            workload_kind="Deployment",
            workload=name,
            subnet="ovn-default",
            labels=labels,
        )

    def server(self, name):
        return replace(self.pods[name], port=self.target_ports[name], services=(f"{boutique.NAMESPACE}/{name}",))

    def connect(self, minute, rate, source, destination, *, is_dropped=False):
        local = destination if destination.pod else source
        direction = "ingress" if destination.pod else "egress"
        rule = "" if is_dropped else f"{direction}[0]"
        policy = Policy(kind="NetworkPolicy", namespace=boutique.NAMESPACE, name=local.workload, rule=rule)
        key = f"NetworkPolicy {policy.namespace}/{policy.name}"
        for _ in range(int(rate + self.random.random())):
            flow = Flow(
                time=START + timedelta(minutes=minute, milliseconds=self.random.randrange(60_000)),
                node=NODES[int(local.address.rpartition(".")[2]) % 2],
                vpc="ovn-cluster",
                source=replace(source, port=self.random.randrange(32768, 61000)),
                destination=destination,
                protocol="tcp",
                direction=direction,
                verdict="dropped" if is_dropped else "allowed",
                packets=1,
                policies=(policy,),
                explanation=f"Isolated by {key}; no {direction} rule allows it."
                if is_dropped
                else f"Allowed by {key}.",
            )
            self.flows.append(flow)

    def add_minute(self, minute, calls):
        load = 0.6 - 0.4 * math.cos(2 * math.pi * (minute / 60 - 3) / 24)
        for client, server in calls:
            is_dropped = server == "paymentservice" and minute in OUTAGE
            rate = 3 if is_dropped else load * _CALLS_A_MINUTE.get(client, 0.1)
            self.connect(minute, rate, self.pods[client], self.server(server), is_dropped=is_dropped)
        visitor = Endpoint(address=f"203.0.113.{self.random.randrange(1, 240)}")
        self.connect(minute, load, visitor, self.server("frontend"))
        for number, client in enumerate(_OUTSIDE_CLIENTS):
            provider = Endpoint(address=f"198.51.100.{10 * number + self.random.randrange(1, 4)}", port=443)
            self.connect(minute, load / 20, self.pods[client], provider)
        if minute % (24 * 60) in range(130, 150):
            scanner = Endpoint(address=f"192.0.2.{self.random.randrange(1, 30)}")
            self.connect(minute, 1, scanner, replace(self.pods["frontend"], port=22), is_dropped=True)


def write(directory):
    """Write `objects.yaml` and the folder `flows`, and return the flows."""
    export = _Export()
    calls = sorted((client, server.partition(":")[0]) for client, server in boutique.calls())
    for minute in range(MINUTES):
        export.add_minute(minute, [call for call in calls if SILENT not in call])
    (directory / "objects.yaml").write_text(yaml.safe_dump_all(boutique.objects()))
    (directory / "flows").mkdir()
    end = START + timedelta(minutes=MINUTES, seconds=-1)
    for node in NODES:
        own_flows = [flow for flow in export.flows if flow.node == node]
        lines = [Coverage(Period(START, START), node), *own_flows, Coverage(Period(START, end), node)]
        (directory / f"flows/{node}.jsonl").write_bytes(msgspec.json.Encoder().encode_lines(lines))
    return export.flows
