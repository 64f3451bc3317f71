"""In an upgrade, each role reads the annotations and NodeMessages of the earlier release's other roles."""

from __future__ import annotations

import ipaddress
import json

import msgspec
import pytest

from ovnbridge.engine.messages import message_text
from ovnbridge.engine.world import World
from ovnbridge.model import (
    access_messages,
    cluster_access,
    egress_plan,
    evpn,
    grants,
    nat_gateway,
    removed_translations,
    shared_rate,
)
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.message import NodeMessage
from ovnbridge.model.flows.sampling import Sampling
from tests.support.samples import contains, objects_in, since_format, unpacked

READERS = {
    "access-facts": lambda text: cluster_access.decoded(text, cluster_access.ClusterFacts),
    "subnet-access": lambda text: cluster_access.decoded(text, cluster_access.SubnetAccess),
    "evpn-networks": lambda text: evpn.decoded(text, evpn.SubnetRecord),
    "evpn-report": lambda text: evpn.decoded(text, evpn.Report),
    "nat-plan": lambda text: nat_gateway.decode(text, nat_gateway.Plan),
    "nat-binding": lambda text: nat_gateway.decode(text, nat_gateway.Binding),
    "nat-gateways": lambda text: nat_gateway.decode(text, dict[str, nat_gateway.Report]),
    "rate-demands": lambda text: shared_rate.from_text(text, int),
    "rate-shares": lambda text: shared_rate.from_text(text, shared_rate.Share),
    "removed-translations": removed_translations.decode,
    "egress-plan": msgspec.json.Decoder(egress_plan.Plan).decode,
    "flow-sampling": msgspec.json.Decoder(Sampling).decode,
    "tenant-grants": msgspec.json.Decoder(dict[str, grants.Grants]).decode,
}
NODE_MESSAGE_READERS = {
    **{name: READERS[name] for name in ("access-facts", "removed-translations", "tenant-grants")},
    "approved-endpoints": msgspec.json.Decoder(dict[str, tuple[str, ...]]).decode,
    "open-endpoints": access_messages.endpoints_in,
    "platforms": access_messages.platforms_in,
}
LISTS_OF_ADDRESSES = {"database-clients", "node-addresses"}


def stored_objects(commit, kind=None):
    return [one for sysdump in unpacked(commit).glob("*.tar.gz") for one in objects_in(sysdump, kind)]


def is_read_whole(read, text):
    return contains(json.loads(msgspec.json.encode(read(text))), json.loads(text))


@pytest.mark.parametrize("commit", since_format(5))
def test_each_message_is_read_whole(commit):
    stored = {pair for one in stored_objects(commit) for pair in one["metadata"].get("annotations", {}).items()}
    for name, read in READERS.items():
        texts = [text for key, text in stored if key == f"ovnbridge.io/{name}"]
        assert texts, f"the sample has no {name}"
        for text in texts:
            assert is_read_whole(read, text), name


@pytest.mark.parametrize("commit", since_format(6))
def test_each_node_message_is_read_whole(commit):
    messages = stored_objects(commit, "NodeMessage")
    assert {message["metadata"]["name"] for message in messages} == {*NODE_MESSAGE_READERS, *LISTS_OF_ADDRESSES}
    for message in messages:
        name = message["metadata"]["name"]
        world = World()
        world.put("NodeMessage", name, convert(message, NodeMessage))
        text = message_text(world, f"ovnbridge.io/{name}", "join")
        assert text == message["spec"]["text"]
        if name in LISTS_OF_ADDRESSES:
            assert all(map(ipaddress.ip_address, text.split(",")))
        else:
            assert is_read_whole(NODE_MESSAGE_READERS[name], text), name
