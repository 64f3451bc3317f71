"""Parses OVN's match language: validates an expression and lists the address sets and port groups that it names.

OVN's databases take any text as a match. Where ovn-controller cannot parse it, the rule does nothing, and only that
program's log says so: an ACL that was to drop lets everything pass. So whoever takes matches from users asks `parse`
first. The rules are those of ovn-sb(5), "Logical_Flow.match", as OVN applies them; tests compare with its own verdict.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

import msgspec

OWN_SETS: Final = frozenset({"svc_monitor_mac"})
"""Address sets that northd generates without a row in NB."""


class MatchError(ValueError):
    """An expression that OVN does not understand; `position` counts characters from 0."""

    def __init__(self, message: str, position: int) -> None:
        super().__init__(f"{message}, at character {position + 1}")
        self.message = message
        self.position = position


class Match(msgspec.Struct, frozen=True):
    """What an expression refers to: address sets (`$name`) and port groups (`@name`)."""

    address_sets: tuple[str, ...] = ()
    port_groups: tuple[str, ...] = ()


class _Field(NamedTuple):
    bits: int
    """0 for a text."""
    level: str = ""
    """`nominal`: a number that means something, to be tested for equality; `boolean`; "" for a quantity."""
    predicate: bool = False


def _fields() -> Iterator[tuple[str, _Field]]:
    for name in ("inport", "outport"):
        yield name, _Field(0, "nominal")
    for number in range(10):
        yield f"reg{number}", _Field(32)
    for number in range(5):
        yield f"xreg{number}", _Field(64)
    for name in ("xxreg0", "xxreg1", "ct_label", "ip6.src", "ip6.dst", "nd.target"):
        yield name, _Field(128)
    for name, bits in _QUANTITIES.items():
        yield name, _Field(bits)
    for name, bits in _NOMINAL.items():
        yield name, _Field(bits, "nominal")
    for name in _PROTOCOLS.split():
        yield name, _Field(1, "nominal", predicate=True)
    for name in _BOOLEANS.split():
        yield name, _Field(1, "boolean", predicate=True)
    for name in _FLAGS.split():
        yield name, _Field(1)


_QUANTITIES: Final = {
    **dict.fromkeys(("ct_mark", "ct_state", "ct_label.label", "flags", "pkt.mark", "ip4.src", "ip4.dst"), 32),
    **dict.fromkeys(("arp.spa", "arp.tpa", "rarp.spa", "rarp.tpa"), 32),
    **dict.fromkeys(("eth.src", "eth.dst", "arp.sha", "arp.tha", "rarp.sha", "rarp.tha", "nd.sll", "nd.tll"), 48),
    **dict.fromkeys(("tcp.src", "tcp.dst", "udp.src", "udp.dst", "sctp.src", "sctp.dst", "vlan.tci"), 16),
    "ct_mark.ecmp_reply_port": 16,
    "ct_label.ecmp_reply_port": 16,
    "ct_label.ecmp_reply_eth": 48,
    "tcp.flags": 12,
    "vlan.vid": 12,
    "vlan.pcp": 3,
    "ip.frag": 2,
    "ip6.label": 20,
}
_NOMINAL: Final = {
    "eth.type": 16,
    "ip.proto": 8,
    "ip.dscp": 6,
    "ip.ecn": 2,
    "ip.ttl": 8,
    "arp.op": 16,
    "rarp.op": 16,
    "icmp4.type": 8,
    "icmp4.code": 8,
    "icmp4.frag_mtu": 16,
    "icmp6.type": 8,
    "icmp6.code": 8,
    "icmp6.frag_mtu": 32,
}
_PROTOCOLS: Final = (
    "arp rarp ip ip4 ip6 icmp icmp4 icmp6 igmp mldv1 mldv2 nd nd_na nd_ns nd_ra nd_rs tcp udp sctp"  # as in `!tcp`
)
_BOOLEANS: Final = (
    "eth.bcast eth.mcastv6 ip.is_frag ip.later_frag ip.first_frag ip4.mcast ip4.src_mcast ip6.mcast ip6.mcast_rsvd"
    " ip6.mcast_all_nodes ip6.mcast_all_rtrs ip6.mcast_sol_node ip6.mcast_flood vlan.present"
)
_FLAGS: Final = (
    "eth.mcast ct.trk ct.new ct.est ct.rel ct.rpl ct.inv ct.snat ct.dnat ct_mark.blocked ct_mark.natted"
    " ct_mark.force_snat ct_mark.skip_snat ct_label.blocked ct_label.natted ct_label.force_snat ct_label.skip_snat"
    " flags.loopback flags.force_snat_for_dnat flags.force_snat_for_lb flags.skip_snat_for_lb flags.use_snat_zone"
)
_FIELDS: Final[Mapping[str, _Field]] = dict(_fields())

_DEEPEST: Final = 90
"""Levels of parentheses; OVN takes 100, and adds its own."""
_LONGEST: Final = 1 << 16
_NAME: Final = r"[A-Za-z_.][A-Za-z0-9_.]*"
_BLANK: Final = re.compile(r"(?:[ \t\r\n\f\v]|/\*.*?\*/)*", re.DOTALL)
_TOKEN: Final = re.compile(
    rf'(?P<text>"(?:[^"\\]|\\.)*")|(?P<ellipsis>\.\.)|(?P<number>[0-9]|::|[0-9A-Fa-f]+:)|(?P<name>{_NAME})'
    rf"|\$(?P<set>{_NAME})|@(?P<group>{_NAME})|(?P<sign>==|!=|<=|>=|&&|\|\||[<>()\[\]{{}},!])",
    re.DOTALL,
)
_MAC: Final = re.compile(r"(?:[0-9A-Fa-f]{2}:){5}[0-9A-Fa-f]{2}")
_RELATIONS: Final = ("==", "!=", "<", "<=", ">", ">=")
_TURNED: Final = {"<": ">", "<=": ">=", ">": "<", ">=": "<="}


class _Token(NamedTuple):
    kind: str
    """`text`, `number`, `name`, `set`, `group`, a sign, or `end`."""
    value: str
    position: int
    bits: int = 0
    """Of a number: how wide it is."""
    masked: bool = False
    least_bit: bool = False


class _Constants(NamedTuple):
    kind: str
    """`number` or `text`; "" when only sets say what it is."""
    values: tuple[_Token, ...]
    braces: bool
    position: int


def parse(text: str) -> Match:
    """What a match refers to. Raises MatchError."""
    if len(text) > _LONGEST:
        raise MatchError(f"the match is longer than {_LONGEST} characters", _LONGEST)
    parser = _Parser(text)
    parser.expression(0)
    if parser.token.kind != "end":
        parser.fail("the end is expected")
    return Match(tuple(dict.fromkeys(parser.sets)), tuple(dict.fromkeys(parser.groups)))


def names(text: str) -> Match:
    """What a match refers to; nothing for one that cannot be parsed."""
    try:
        return parse(text) if "$" in text or "@" in text else Match()
    except MatchError:
        return Match()


def group_of_set(name: str) -> str:
    """The port group from which northd would generate an address set of this name, or ""."""
    return name[:-4] if name.endswith(("_ip4", "_ip6")) else ""


def problem(text: str) -> str:
    """What is wrong with a match, and where; "" when OVN understands it."""
    try:
        parse(text)
    except MatchError as error:
        return str(error)
    return ""


class _Parser:
    """One pass from left to right, a method for each rule of the grammar; `token` is the next one."""

    def __init__(self, text: str) -> None:
        self.sets: list[str] = []
        self.groups: list[str] = []
        self._text = text
        self._end = 0
        self._inverted = False
        """Whether an odd number of `!` is around."""
        self.token = self._read()

    # -- tokens

    def _read(self) -> _Token:
        blank = _BLANK.match(self._text, self._end)
        start = blank.end() if blank else self._end
        if start == len(self._text):
            return _Token("end", "", start)
        found = _TOKEN.match(self._text, start)
        if found is None:
            what = "a comment that hides what OVN adds" if self._text.startswith("//", start) else None
            raise MatchError(f"{what or repr(self._text[start])} is not possible", start)
        kind = found.lastgroup or ""
        if kind == "number":
            return self._number(start)
        self._end = found.end()
        value = found[kind]
        bits = 32 if kind == "set" else 0  # at least an IPv4 address
        return _Token(value if kind == "sign" else kind, value, start, bits)

    def _number(self, start: int) -> _Token:
        value, bits, form = self._integer(start)
        if not self._text.startswith("/", self._end):
            return _Token("number", self._text[start : self._end], start, bits, least_bit=bool(value & 1))
        mask, width, masked_as = self._integer(self._end + 1)
        size = {"IPv4": 32, "IPv6": 128}.get(form, 0)
        if masked_as == "decimal" and form != "decimal" and mask <= size:
            mask, width = ((1 << mask) - 1) << (size - mask), size
        elif masked_as != form:
            raise MatchError("value and mask are written in different forms", start)
        value &= mask
        return _Token("number", self._text[start : self._end], start, width, masked=True, least_bit=bool(value & 1))

    def _integer(self, start: int) -> tuple[int, int, str]:
        """Value, width and form of a constant without its mask."""
        text, end, dotted = self._text, start, False
        while end < len(text) and (
            (text[end].isascii() and text[end].isalnum())
            or (text[end] == ":" and not dotted)
            or (text[end] == "." and text[end + 1 : end + 2] != ".")
        ):
            dotted |= text[end] == "."
            end += 1
        word, self._end = text[start:end], end
        if _MAC.fullmatch(word):
            return int(word.replace(":", ""), 16), 48, "MAC"
        if word.isdigit():
            value = int(word[:40])
            if (word[0] == "0" and len(word) > 1) or value >= 1 << 64:
                raise MatchError(f"{word[:40]} is no decimal number for OVN", start)
            return value, value.bit_length(), "decimal"
        if re.fullmatch(r"0[xX][0-9A-Fa-f]+", word) and (value := int(word, 16)) < 1 << 128:
            return value, value.bit_length(), "hexadecimal"
        try:
            address = ipaddress.ip_address(word)
        except ValueError:
            raise MatchError(f"{word[:60] or 'nothing'!r} is neither a number nor an address", start) from None
        return int(address), address.max_prefixlen, f"IPv{address.version}"

    def fail(self, message: str) -> None:
        """Raise MatchError at the next token."""
        raise MatchError(message, self.token.position)

    def _next(self) -> _Token:
        token, self.token = self.token, self._read()
        return token

    def _take(self, kind: str) -> bool:
        if self.token.kind != kind:
            return False
        self._next()
        return True

    def _expect(self, kind: str, what: str) -> _Token:
        if self.token.kind != kind:
            self.fail(f"{what} is expected")
        return self._next()

    # -- the grammar

    def expression(self, depth: int) -> None:
        """Operands between `&&`, or between `||`."""
        self._operand(depth)
        between = self.token.kind
        while between in ("&&", "||") and self._take(between):
            self._operand(depth)
        if self.token.kind in ("&&", "||"):
            self.fail("&& and || need parentheses when used together")

    def _operand(self, depth: int) -> None:
        if not self._take("!"):
            self._primary(depth)
            return
        start, self._inverted = self.token, not self._inverted
        if not self._primary(depth):
            raise MatchError("what ! inverts must be in parentheses", start.position)
        self._inverted = not self._inverted

    def _primary(self, depth: int) -> bool:
        """One comparison, or an expression in parentheses; whether `!` may stand before it."""
        if self._take("("):
            if depth >= _DEEPEST:
                self.fail("parentheses are nested too deeply")
            self.expression(depth + 1)
            self._expect(")", "a closing parenthesis")
            return True
        if self.token.kind == "name":
            return self._resident() if self.token.value == "is_chassis_resident" else self._of_field()
        constants = self._constants()
        if self.token.kind not in _RELATIONS:
            only = constants.values[0] if len(constants.values) == 1 and not constants.braces else None
            if only is not None and only.value in ("0", "1"):
                return True
            self.fail("a relation, as ==, is expected")
        self._between(constants)
        return False

    def _resident(self) -> bool:
        self._next()
        self._expect("(", "an opening parenthesis")
        self._expect("text", "the name of a port, in quotes,")
        self._expect(")", "a closing parenthesis")
        return True

    def _of_field(self) -> bool:
        """`field relation constants`, or a field of one bit alone."""
        name, field, bits = self._field()
        if self.token.kind in _RELATIONS:
            relation = self._next().value
            self._compare(name, field, relation, self._constants())
            return False
        if not bits or (bits != 1 and not self._inverted):
            self.fail(f"a relation, as ==, is expected after {name.value}")
        if field.predicate and field.level == "nominal" and self._inverted:
            raise MatchError(f"OVN cannot test that a packet is not {name.value}", name.position)
        return True

    def _between(self, left: _Constants) -> None:
        """`constants relation field`, or `x < field < y`."""
        first = self._next().value
        name, field, _ = self._field()
        self._compare(name, field, _TURNED.get(first, first), left)
        if self.token.kind not in _RELATIONS:
            return
        second = self._next()
        if first[0] != second.value[0] or first[0] in "=!":
            raise MatchError("a range has the form x < field < y, or x > field > y", second.position)
        self._compare(name, field, second.value, self._constants())

    def _field(self) -> tuple[_Token, _Field, int]:
        """A field, or some of its bits; with the number of bits."""
        name = self.token
        field = _FIELDS.get(name.value) if name.kind == "name" else None
        if field is None:
            known = f"{name.value!r} is no field that OVN knows" if name.value else "a field is expected"
            raise MatchError(known, name.position)
        self._next()
        if not self._take("["):
            return name, field, field.bits
        low = high = self._bit()
        if self._take("ellipsis"):
            high = self._bit()
        self._expect("]", "a closing bracket")
        if not low <= high < field.bits:
            raise MatchError(f"{name.value} has no bits {low} to {high}", name.position)
        if field.level == "nominal" and (low, high) != (0, field.bits - 1):
            raise MatchError(f"{name.value} has no single bits", name.position)
        return name, field, high - low + 1

    def _bit(self) -> int:
        token = self._expect("number", "the number of a bit")
        if not token.value.isdigit():
            raise MatchError("the number of a bit is expected", token.position)
        return int(token.value)

    def _constants(self) -> _Constants:
        """One constant, or several in braces."""
        position = self.token.position
        if not self._take("{"):
            value = self._constant()
            return _Constants(_kind(value), (value,), False, position)
        values: list[_Token] = []
        kind = ""
        while not values or not self._take("}"):
            value = self._constant()
            if kind and _kind(value) not in ("", kind):
                raise MatchError("texts and numbers are mixed", value.position)
            kind = kind or _kind(value)
            values.append(value)
            self._take(",")
        return _Constants(kind, tuple(values), True, position)

    def _constant(self) -> _Token:
        if self.token.kind not in ("number", "text", "set", "group"):
            self.fail("a constant is expected")
        value = self._next()
        if value.kind == "set":
            self.sets.append(value.value)
        elif value.kind == "group":
            self.groups.append(value.value)
        return value

    def _compare(self, name: _Token, field: _Field, relation: str, constants: _Constants) -> None:
        """Whether such a comparison is possible."""
        if constants.kind and (constants.kind == "number") != bool(field.bits):
            wanted = "a number or address" if field.bits else "a name in quotes"
            raise MatchError(f"{name.value} is compared with {wanted}", constants.position)
        for value in constants.values:
            if value.bits > field.bits:
                raise MatchError(f"{value.value} is too large for {name.value}", value.position)
        ordered = relation not in ("==", "!=")
        if ordered and (constants.braces or field.level or any(value.masked for value in constants.values)):
            raise MatchError(f"{name.value} can only be compared by == and != here", name.position)
        equal = (relation == "==") != self._inverted
        if field.predicate and field.level == "nominal":
            if any(value.least_bit != equal for value in constants.values):
                raise MatchError(f"OVN cannot test that a packet is not {name.value}", name.position)
        elif field.level == "nominal" and not equal:
            raise MatchError(f"OVN cannot test that {name.value} is not some value", name.position)


def _kind(value: _Token) -> str:
    """Whether a constant is a `text` or a `number`."""
    return {"group": "text", "set": "number"}.get(value.kind, value.kind)
