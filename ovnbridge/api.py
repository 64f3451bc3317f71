"""The public API for packages that add a feature, a role or a command. See `docs/develop/extending.md`.

These names remain stable when the modules that define them move.
"""

from __future__ import annotations

from ovnbridge.compile import priorities, rows
from ovnbridge.compile.addresses.claim import claimed
from ovnbridge.compile.options import Options, external_id, options, options_of, ours
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.subnets.view import subnet_holder
from ovnbridge.engine.admission import DELETE, Check, Denial
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Fact, Feature, Kind, LeaseRecord, Write
from ovnbridge.engine.items import (
    Annotations,
    Event,
    Fault,
    Finalizer,
    Hold,
    Item,
    Labels,
    Member,
    Object,
    Row,
    Status,
    warning,
)
from ovnbridge.engine.option import Option
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Catalogue, Index, IndexName
from ovnbridge.ipam import AddressRequest, Lease
from ovnbridge.model.kube import Struct
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.ovn import Ref
from ovnbridge.model.resource import Resource
from ovnbridge.output import Result, add_option, show
from ovnbridge.roles import Role, Shared
from ovnbridge.settings import Flag

__all__ = [
    "DELETE",
    "ActualRow",
    "AddressRequest",
    "Annotations",
    "Catalogue",
    "Check",
    "Denial",
    "Event",
    "Fact",
    "Fault",
    "Feature",
    "Finalizer",
    "Flag",
    "Hold",
    "Index",
    "IndexName",
    "Item",
    "Kind",
    "Labels",
    "Lease",
    "LeaseRecord",
    "Member",
    "Object",
    "ObjectMeta",
    "Option",
    "Options",
    "Reader",
    "Ref",
    "Resource",
    "Result",
    "Role",
    "Row",
    "Shared",
    "Status",
    "Struct",
    "Unit",
    "Write",
    "add_option",
    "claimed",
    "external_id",
    "marked_with",
    "options",
    "options_of",
    "ours",
    "priorities",
    "rows",
    "show",
    "subnet_holder",
    "warning",
]  # fmt: skip
