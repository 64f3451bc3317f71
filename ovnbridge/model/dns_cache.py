"""Reads the addresses of NodeLocal DNSCache from its DaemonSet. No other object of a cluster has them."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from ovnbridge.model.kube import Struct
from ovnbridge.model.meta import ObjectMeta

_FLAG: Final = re.compile(r"(?:^|\s)--?localip[=\s](\S+)")


class _Container(Struct, frozen=True, kw_only=True):
    command: tuple[str, ...] | None = None
    args: tuple[str, ...] | None = None


class _PodSpec(Struct, frozen=True, kw_only=True):
    containers: tuple[_Container, ...] | None = None


class _Template(Struct, frozen=True, kw_only=True):
    spec: _PodSpec = _PodSpec()


class _Spec(Struct, frozen=True, kw_only=True):
    template: _Template = _Template()


class DaemonSet(Struct, frozen=True, kw_only=True):
    """A DaemonSet, with the command lines of its containers."""

    metadata: ObjectMeta
    spec: _Spec = _Spec()


def listening_addresses(daemon_set: DaemonSet) -> Iterator[str]:
    """Yield the entries of the cache's flag `-localip`."""
    for container in daemon_set.spec.template.spec.containers or ():
        yield from addresses_in([*(container.command or ()), *(container.args or ())])


def addresses_in(command_line: list[str]) -> Iterator[str]:
    """Yield the entries of the flag `-localip` in a command line."""
    for value in _FLAG.findall(" ".join(command_line)):
        yield from value.split(",")
