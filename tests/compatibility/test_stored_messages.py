"""In an upgrade, each role reads the annotations that another role of the earlier release has written."""

from __future__ import annotations

import json
import tarfile

import msgspec
import pytest

from ovnbridge.model import cluster_access, egress_plan, evpn, grants, nat_gateway, removed_translations, shared_rate
from ovnbridge.model.flows.sampling import Sampling
from tests.support.samples import contains, since_format, unpack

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


def annotations_in(sysdump):
    with tarfile.open(sysdump) as archive:
        for member in archive:
            if member.isfile() and "/objects/" in member.name:
                for one in json.load(archive.extractfile(member))["items"]:
                    yield from one["metadata"].get("annotations", {}).items()


@pytest.mark.parametrize("commit", since_format(5))
def test_each_message_is_read_whole(commit, tmp_path):
    stored = {pair for sysdump in unpack(commit, tmp_path).glob("*.tar.gz") for pair in annotations_in(sysdump)}
    for name, read in READERS.items():
        texts = [text for key, text in stored if key == f"ovnbridge.io/{name}"]
        assert texts, f"the sample has no {name}"
        for text in texts:
            assert contains(json.loads(msgspec.json.encode(read(text))), json.loads(text)), name
