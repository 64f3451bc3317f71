"""Which conntrack entries the agents delete after a change of the load balancers in a real NB."""

from __future__ import annotations

import msgspec
import pytest

from ovnbridge.controller.removed_translations import RemovedTranslations
from ovnbridge.model.removed_translations import decode
from ovnbridge.node.removed_translations import stale
from ovnbridge.ovsdb.client import Database
from tests.support.ovsdb import NB_SCHEMA, Server, directory, nbctl, running

EIP, POD, OTHER_POD = "172.31.0.23", "10.70.0.11", "10.70.0.12"
EIPS = "vpc-blue-eips-tcp-load"


def in_kernel(protocol, port, backend, backend_port):
    """Return an entry as `conntrack -L` prints it."""
    number, state = {"tcp": (6, "ESTABLISHED "), "udp": (17, "")}[protocol]
    original = f"src=203.0.113.10 dst={EIP} sport=33182 dport={port}"
    reply = f"src={backend} dst=203.0.113.10 sport={backend_port} dport=33182"
    return f"{protocol}      {number} 119 {state}{original} {reply} [ASSURED] mark=0 zone=9 use=1"


def in_userspace(protocol, port, backend, backend_port):
    """Return an entry as `dpctl/dump-conntrack` prints it."""
    original = f"src=203.0.113.10,dst={EIP},sport=33182,dport={port}"
    reply = f"src={backend},dst=203.0.113.10,sport={backend_port},dport=33182"
    return f"{protocol},orig=({original}),reply=({reply}),zone=9"


CONNECTIONS = {
    "ssh": ("tcp", 22, POD, 22),
    "https": ("tcp", 443, POD, 443),
    "quic": ("udp", 443, POD, 443),
    "forwarded": ("tcp", 8080, POD, 80),
    "other pod": ("tcp", 8080, OTHER_POD, 80),
}


class Northbound:
    def __init__(self, server, entry_format):
        self._server = server
        self._listing = "\n".join(entry_format(*connection) for connection in CONNECTIONS.values())
        self.now = 0.0
        columns = {"Load_Balancer": ("name", "protocol", "vips")}
        self.database = Database(name="OVN_Northbound", remotes=[server.remote], columns=columns)
        self.removed = RemovedTranslations(self.database, now=lambda: self.now)

    async def serve(self, vips, balancer=EIPS):
        """Replace the VIPs of a load balancer. None deletes it."""
        if vips is None:
            nbctl(self._server, "lb-del", balancer)
        else:
            exists = nbctl(self._server, "find", "Load_Balancer", f"name={balancer}").strip()
            target = ("set", "Load_Balancer", balancer) if exists else ("create", "Load_Balancer", f"name={balancer}")
            entries = ",".join(f'"{vip}"="{backends}"' for vip, backends in vips.items())
            nbctl(self._server, *target, f"vips={{{entries}}}")
        await self.database.transact([{"op": "comment", "comment": "updates precede the reply"}], timeout=10)

    def annotation(self):
        return msgspec.json.encode(self.removed.removals()).decode()

    def ended(self):
        translations = stale(self._listing, decode(self.annotation()))
        ended = {(one.protocol, one.port, one.backend, one.backend_port) for one in translations}
        return {name for name, connection in CONNECTIONS.items() if connection in ended}


@pytest.fixture(params=[in_kernel, in_userspace])
async def northbound(request):
    with directory() as folder:
        server = Server.standalone(folder, NB_SCHEMA)
        try:
            made = Northbound(server, request.param)
            async with running(made.database.run()):
                await made.database.synced.wait()
                yield made
        finally:
            server.kill()


FLOATING = {EIP: POD}
HTTPS = {f"{EIP}:443": f"{POD}:443"}
FORWARDED = {f"{EIP}:8080": f"{POD}:80"}


@pytest.mark.parametrize(
    ("before", "after", "ended"),
    [
        (FLOATING | FORWARDED, FORWARDED, {"ssh", "https", "quic"}),
        (FLOATING | FORWARDED, FLOATING, {"forwarded"}),
        (FLOATING, HTTPS, {"ssh", "quic"}),
        (HTTPS, FLOATING, set()),
        (FORWARDED, {f"{EIP}:8080": f"{OTHER_POD}:80"}, {"forwarded"}),
        (FLOATING | FORWARDED, None, {"ssh", "https", "quic", "forwarded"}),
    ],
)
async def test_only_the_connections_that_have_lost_their_translation_end(northbound, before, after, ended):
    await northbound.serve(before)
    assert northbound.ended() == set()
    await northbound.serve(after)
    assert northbound.ended() == ended


@pytest.mark.parametrize("balancer", [EIPS, "vpc-blue-router-tcp-load"])
async def test_a_translation_that_returns_keeps_its_connections(northbound, balancer):
    await northbound.serve(FORWARDED)
    await northbound.serve({})
    assert northbound.ended() == {"forwarded"}
    await northbound.serve(FORWARDED, balancer)
    assert northbound.ended() == set()


async def test_the_connections_of_a_service_outlive_its_endpoint(northbound):
    await northbound.serve(FORWARDED, "vpc-blue-eipservices-tcp-load")
    await northbound.serve({}, "vpc-blue-eipservices-tcp-load")
    assert northbound.ended() == set()


async def test_the_annotation_has_only_recent_removals_and_a_limited_size(northbound):
    await northbound.serve({f"{EIP}:{port}": f"{POD}:81" for port in range(10000, 12000)} | FORWARDED)
    await northbound.serve(FORWARDED)
    await northbound.serve({})
    assert len(northbound.annotation()) <= 32 * 1024
    assert northbound.ended() == {"forwarded"}
    northbound.now += 3600
    assert northbound.ended() == set()


@pytest.mark.parametrize("text", ["", "none", "[]", '{"removed": [["tcp"]]}'])
def test_an_annotation_that_a_user_has_damaged_ends_nothing(text):
    assert stale(in_kernel(*CONNECTIONS["ssh"]), decode(text)) == []
