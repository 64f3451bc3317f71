"""Creates a Vpc for each router of another program (`--enable-external-vpc`), and deletes it with the router.

`router.py` compiles the Vpc's status, and subnets attach to its router as to any other.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Annotated, Final

import msgspec

from ovnbridge.compile.options import options, options_of
from ovnbridge.compile.subnets.foreign import EXTERNAL_VPC, FACTS, ExistingRouter
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Absent, Item, Object
from ovnbridge.engine.option import Option
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.resource import SUBNET, VPC

_LABEL: Final = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_OBJECT_NAME: Final = re.compile(rf"(?=.{{1,253}}\Z){_LABEL}(\.{_LABEL})*")


class MirrorOptions(msgspec.Struct, frozen=True):
    """The feature's flags."""

    enable_external_vpc: Annotated[bool, Option("create a Vpc for each router of another program, such as Neutron")] = (
        False
    )


@memoised
def _enabled(reader: Reader) -> bool:
    return options_of(reader, MirrorOptions).enable_external_vpc


def _router(reader: Reader, name: str) -> Iterator[Item]:
    router = reader.get(ExistingRouter, name)
    if router is None or not router.foreign or not _enabled(reader) or name == options(reader).cluster_router:
        return
    if _OBJECT_NAME.fullmatch(name) and reader.get(Subnet, name) is None:
        metadata = {"name": name, "labels": {EXTERNAL_VPC: "true"}}
        yield Object("Vpc", name, {"apiVersion": VPC.api_version, "kind": "Vpc", "metadata": metadata, "spec": {}})


def _vpc(reader: Reader, name: str) -> Iterator[Item]:
    """Delete a Vpc whose router is gone. It stays while it has subnets, and if it has never had a router."""
    vpc = reader.get(Vpc, name)
    if vpc is None or vpc.metadata.label(EXTERNAL_VPC) != "true" or not vpc.status.router or not _enabled(reader):
        return
    if reader.get(ExistingRouter, name) is None and not reader.any("subnet-vpc", name):
        yield Absent("Vpc", name)


FEATURE: Final = Feature(
    name="mirrored-vpc",
    kinds=(Kind(VPC, Vpc), Kind(SUBNET, Subnet)),
    units=(
        Unit("mirrored-router", ExistingRouter.__name__, _router, _enabled),
        Unit("mirrored-vpc", "Vpc", _vpc, _enabled),
    ),
    facts=FACTS,
    options=MirrorOptions,
)
