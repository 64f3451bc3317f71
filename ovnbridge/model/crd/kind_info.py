"""The types of the entries in the table of kinds (`kinds.py`)."""

from __future__ import annotations

import msgspec

from ovnbridge.model.crd.base import Object
from ovnbridge.model.resource import Resource


class Column(msgspec.Struct, frozen=True, gc=False):
    """One printer column of kubectl. A column with a priority appears only with `-o wide`."""

    name: str
    path: str
    type: str = "string"
    priority: int = 0


class Scale(msgspec.Struct, frozen=True, gc=False):
    """Paths of the scale subresource."""

    spec_replicas: str
    status_replicas: str
    label_selector: str


class KindInfo(msgspec.Struct, frozen=True, kw_only=True):
    """The properties of a kind other than its fields.

    `status_subresource` is False if the status, if any, is written with the object itself, as for Vip.
    """

    resource: Resource
    type: type[Object]
    singular: str
    short_names: tuple[str, ...] = ()
    columns: tuple[Column, ...] = ()
    status_subresource: bool = True
    scale: Scale | None = None
