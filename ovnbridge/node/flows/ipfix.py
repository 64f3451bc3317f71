"""Decodes IPFIX messages (RFC 7011) into the few fields that flow records need. Pure.

Any process in the host's network can send to the agent's port. So the decoder raises nothing, takes time in proportion
to a message's length, and keeps a bounded number of templates.
"""

from __future__ import annotations

import struct
from collections import OrderedDict
from collections.abc import Iterator
from operator import itemgetter
from typing import Any, Final, NamedTuple

from ovnbridge.former import former_length, former_names

MAX_MESSAGE_LENGTH: Final = 4096
"""In bytes. Open vSwitch sends at most about 1,500."""
MAX_FIELDS: Final = 128
"""The fields of one template."""
MAX_TEMPLATES: Final = 32768
"""The templates of all observation domains together. A new one replaces the one that was announced longest ago."""
MAX_LAYOUTS: Final = 512
"""The distinct lists of fields among those templates. One more clears all templates."""

_MESSAGE: Final = struct.Struct("!HHIII")
_PAIR: Final = struct.Struct("!HH")
_VERSION: Final = 10
_TEMPLATES: Final = 2
_OPTIONS_TEMPLATES: Final = 3
_FIRST_TEMPLATE: Final = 256
_ENTERPRISE: Final = 0x8000
_VARIABLE: Final = 0xFFFF
_NUMBERS: Final = {1: "B", 2: "H", 4: "I", 8: "Q"}
_ELEMENTS: Final[dict[int, tuple[int, dict[int, str]]]] = {
    138: (0, _NUMBERS),  # observationPointId
    8: (1, {4: "4s"}),  # sourceIPv4Address
    27: (1, {16: "16s"}),  # sourceIPv6Address
    12: (2, {4: "4s"}),  # destinationIPv4Address
    28: (2, {16: "16s"}),  # destinationIPv6Address
    4: (3, {1: "B"}),  # protocolIdentifier
    7: (4, {2: "H"}),  # sourceTransportPort
    11: (5, {2: "H"}),  # destinationTransportPort
    2: (6, _NUMBERS),  # packetDeltaCount
    158: (7, _NUMBERS),  # flowStartDeltaMicroseconds
    218: (10, _NUMBERS),  # tcpSynTotalCount
    222: (11, _NUMBERS),  # tcpAckTotalCount
}
"""For each information element (RFC 7012), its place in `Sample` and its formats by length."""


@former_length(10)
class Sample(NamedTuple):
    """One data record. The addresses are empty for a packet that is not IP.

    Its first packet came `age` microseconds before `exported`, which is in seconds since the epoch. `syns` and
    `acks` count the TCP packets with these flags among all samples of the exporter.
    """

    point: int
    source: bytes
    destination: bytes
    protocol: int
    source_port: int
    destination_port: int
    packets: int
    age: int
    domain: int
    exported: int
    syns: int = 0
    acks: int = 0


class _Malformed(Exception):
    """The rest of the message cannot be read."""


class _Layout:
    """Reads the records of one template, as runs of fixed-length fields with a variable-length field between two."""

    __slots__ = ("_pick", "_runs", "shortest")

    def __init__(self, fields: list[tuple[int, int]]) -> None:
        runs = ["!"]
        places = list[int]()
        for element, length in fields:
            place, formats = _ELEMENTS.get(element, (0, {}))
            if length == _VARIABLE:
                runs.append("!")
            elif length in formats and place not in places:
                runs[-1] += formats[length]
                places.append(place)
            else:
                runs[-1] += f"{length}x"
        self._runs = [struct.Struct(run) for run in runs]
        count = len(Sample._fields)
        self._pick = itemgetter(*(count + places.index(n) if n in places else n for n in range(count)))
        self.shortest = sum(run.size for run in self._runs) + len(runs) - 1

    def records(self, body: bytes, defaults: tuple[Any, ...]) -> Iterator[tuple[Any, ...]]:
        """Yield the records of a set, with `defaults` for absent fields. A shorter rest is padding."""
        at = 0
        end = len(body)
        while end - at >= self.shortest:
            values = defaults
            for number, run in enumerate(self._runs):
                if number:
                    at += 1 + body[at] if body[at] < 255 else 3 + int.from_bytes(body[at + 1 : at + 3])
                values += run.unpack_from(body, at)
                at += run.size
            yield self._pick(values)


class Decoder:
    """Decodes the messages of one exporter, and counts those that it cannot."""

    def __init__(self) -> None:
        self.malformed = 0
        """The messages that violate RFC 7011 or a limit of this module."""
        self.without_template = 0
        """The data sets whose template is unknown."""
        self._templates: OrderedDict[int, _Layout | None] = OrderedDict()
        """By observation domain and template ID. None stands for an options template, whose records are skipped."""
        self._layouts: dict[bytes, _Layout] = {}

    @property
    def size(self) -> tuple[int, int]:
        """The number of templates and of layouts that the decoder keeps."""
        return len(self._templates), len(self._layouts)

    def decode(self, message: bytes) -> list[Sample]:
        """Return the data records of a message, or none if any part of it is malformed."""
        try:
            return self._decode(message)
        except (_Malformed, struct.error, IndexError):
            self.malformed += 1
            return []

    def _decode(self, message: bytes) -> list[Sample]:
        """Learn a message's templates, and return its samples. Records without a template are only counted."""
        version, length, exported, _, domain = _MESSAGE.unpack_from(message)
        if version != _VERSION or length != len(message) or length > MAX_MESSAGE_LENGTH:
            raise _Malformed
        samples: list[Sample] = []
        at = _MESSAGE.size
        while at < length:
            name, size = _PAIR.unpack_from(message, at)
            if size < _PAIR.size or at + size > length:
                raise _Malformed
            body = message[at + _PAIR.size : at + size]
            at = at + size
            if name in (_TEMPLATES, _OPTIONS_TEMPLATES):
                self._learn(domain, body, options=name == _OPTIONS_TEMPLATES)
            elif name < _FIRST_TEMPLATE:
                raise _Malformed
            elif (key := domain << 16 | name) not in self._templates:
                # Open vSwitch sends its own statistics in domain 0, and never a template for them there.
                self.without_template += bool(domain)
            elif (layout := self._templates[key]) is not None:
                defaults = (0, b"", b"", 0, 0, 0, 1, 0, domain, exported, 0, 0)
                samples += map(Sample._make, layout.records(body, defaults))
        return samples

    def _learn(self, domain: int, body: bytes, *, options: bool) -> None:
        at = 0
        while any(body[at : at + _PAIR.size]):  # padding consists of zeros
            name, count = _PAIR.unpack_from(body, at)
            at += _PAIR.size
            if not count:  # RFC 7011, 8.4: a collector ignores withdrawals over UDP
                continue
            if name < _FIRST_TEMPLATE or count > MAX_FIELDS:
                raise _Malformed
            start = at = at + 2 * options  # an options template also has the number of its scope fields
            fields = []
            for _ in range(count):
                fields.append(_PAIR.unpack_from(body, at))
                at += 8 if fields[-1][0] & _ENTERPRISE else 4
            if at > len(body) or not all(length for _, length in fields):
                raise _Malformed
            self._keep(domain << 16 | name, None if options else self._layout(body[start:at], fields))

    def _layout(self, specifiers: bytes, fields: list[tuple[int, int]]) -> _Layout:
        """Return a shared layout. Open vSwitch announces the same templates for each switch."""
        if specifiers not in self._layouts:
            if len(self._layouts) >= MAX_LAYOUTS:
                self._layouts.clear()
                self._templates.clear()
            self._layouts[specifiers] = _Layout(fields)
        return self._layouts[specifiers]

    def _keep(self, key: int, layout: _Layout | None) -> None:
        self._templates[key] = layout
        self._templates.move_to_end(key)
        if len(self._templates) > MAX_TEMPLATES:
            self._templates.popitem(last=False)


former_names(
    __name__,
    LONGEST_MESSAGE="MAX_MESSAGE_LENGTH",
    MOST_FIELDS="MAX_FIELDS",
    MOST_TEMPLATES="MAX_TEMPLATES",
    MOST_LAYOUTS="MAX_LAYOUTS",
)
