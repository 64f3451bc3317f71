"""Parses OVN's match language into a syntax tree, and validates it.

OVN's databases accept any text as a match. If ovn-controller cannot parse it, the rule has no effect and only
ovn-controller's log reports that: a drop ACL then passes all traffic. Call `parse` on every match that a user supplies.
The grammar is that of ovn-sb(5), "Logical_Flow.match"; tests compare the result with OVN's own parser.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple, TypeAlias

import msgspec

from ovnbridge.model.numbers import is_whole, whole

OWN_SETS: Final = frozenset({"svc_monitor_mac"})
"""Address sets that northd generates without a row in NB."""


class MatchError(ValueError):
    """An expression that OVN rejects. `position` is the zero-based index of a character."""

    def __init__(self, message: str, position: int) -> None:
        super().__init__(f"{message}, at character {position + 1}")
        self.message = message
        self.position = position


class Match(msgspec.Struct, frozen=True):
    """The address sets (`$name`) and port groups (`@name`) that an expression refers to."""

    address_sets: tuple[str, ...] = ()
    port_groups: tuple[str, ...] = ()


class Symbol(msgspec.Struct, frozen=True):
    """A field or predicate, such as `tcp.dst` or `ip4`. `bits` is the inclusive range of `name[low..high]`."""

    name: str
    bits: tuple[int, int] | None = None


class Constant(msgspec.Struct, frozen=True):
    """A `number` or address with its mask, a quoted `text`, or the name of an address `set` or a port `group`."""

    kind: str
    text: str
    """The constant as written, without its quotes, `$` or `@`."""
    value: int = 0
    mask: int = -1


class Comparison(msgspec.Struct, frozen=True):
    """`symbol relation constants`. `==` needs one equal constant; `!=` needs all to differ."""

    symbol: Symbol
    relation: str
    constants: tuple[Constant, ...]


class ChassisResident(msgspec.Struct, frozen=True):
    """`is_chassis_resident("port")`."""

    port: str


class Not(msgspec.Struct, frozen=True):
    """`!operand`."""

    operand: Expression


class And(msgspec.Struct, frozen=True):
    """Operands joined by `&&`. A range, `x < field < y`, is the `And` of two comparisons."""

    operands: tuple[Expression, ...]


class Or(msgspec.Struct, frozen=True):
    """Operands joined by `||`."""

    operands: tuple[Expression, ...]


Expression: TypeAlias = bool | Symbol | Comparison | ChassisResident | Not | And | Or
"""A node of the syntax tree. The literals `0` and `1` are False and True."""


class _Field(NamedTuple):
    bits: int
    """Width of the field; 0 for a string field."""
    level: str = ""
    """OVN's level of measurement: `nominal` (only equality can be tested), `boolean`, or "" for ordinal."""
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
    # OVN rejects their negation, as in `!tcp`.
    "arp rarp ip ip4 ip6 icmp icmp4 icmp6 igmp mldv1 mldv2 nd nd_na nd_ns nd_ra nd_rs tcp udp sctp"
)
_BOOLEANS: Final = (
    "eth.bcast eth.mcastv6 ip.is_frag ip.later_frag ip.first_frag ip4.mcast ip4.src_mcast ip6.mcast ip6.mcast_rsvd"
    " ip6.mcast_all_nodes ip6.mcast_all_rtrs ip6.mcast_sol_node ip6.mcast_flood vlan.present"
)
_FLAGS: Final = (
    "eth.mcast ct.trk ct.new ct.est ct.rel ct.rpl ct.inv ct.snat ct.dnat ct_mark.blocked ct_mark.natted"
    " ct_mark.force_snat ct_mark.skip_snat"
    " flags.loopback flags.force_snat_for_dnat flags.force_snat_for_lb flags.skip_snat_for_lb flags.use_snat_zone"
)
_FIELDS: Final[Mapping[str, _Field]] = dict(_fields())

_DEEPEST: Final = 90
"""Maximum nesting of parentheses. OVN allows 100 levels and adds some of its own."""
_MAX_LENGTH: Final = 1 << 16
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
    """`text`, `number`, `name`, `set`, `group`, an operator or bracket, or `end`."""
    value: str
    position: int
    bits: int = 0
    """Width of a number."""
    number: int = 0
    mask: int = -1
    """-1 if the number has no mask."""


class _Constants(NamedTuple):
    kind: str
    """`number` or `text`."""
    values: tuple[_Token, ...]
    braces: bool
    position: int


def parse(text: str) -> Match:
    """Validate a match and return the names that it refers to. Raises MatchError."""
    parser = _Parser(text)
    parser.whole()
    return Match(tuple(dict.fromkeys(parser.sets)), tuple(dict.fromkeys(parser.groups)))


def tree(text: str) -> Expression:
    """Validate a match and return its syntax tree. Raises MatchError."""
    return _Parser(text).whole()


def names(text: str) -> Match:
    """Return the names that a match refers to; none if it cannot be parsed."""
    try:
        return parse(text) if "$" in text or "@" in text else Match()
    except MatchError:
        return Match()


def group_of_set(name: str) -> str:
    """Return the port group from which northd would generate an address set of this name, or ""."""
    return name[:-4] if name.endswith(("_ip4", "_ip6")) else ""


def problem(text: str) -> str:
    """Return the syntax error of a match with its position, or "" if OVN accepts the match."""
    try:
        parse(text)
    except MatchError as error:
        return str(error)
    return ""


class _Parser:
    """A recursive-descent parser with one method for each grammar rule. `token` is the lookahead."""

    def __init__(self, text: str) -> None:
        if len(text) > _MAX_LENGTH:
            raise MatchError(f"the match is longer than {_MAX_LENGTH} characters", _MAX_LENGTH)
        self.sets: list[str] = []
        self.groups: list[str] = []
        self._text = text
        self._end = 0
        self._inverted = False
        """Whether an odd number of `!` encloses the current position."""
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
            return _Token("number", self._text[start : self._end], start, bits, value)
        mask, width, masked_as = self._integer(self._end + 1)
        size = {"IPv4": 32, "IPv6": 128}.get(form, 0)
        if masked_as == "decimal" and form != "decimal" and mask <= size:
            mask, width = ((1 << mask) - 1) << (size - mask), size
        elif masked_as != form:
            raise MatchError("value and mask are written in different forms", start)
        return _Token("number", self._text[start : self._end], start, width, value & mask, mask)

    def _integer(self, start: int) -> tuple[int, int, str]:
        """Read a constant without its mask. Returns its value, width and notation."""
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
        if re.fullmatch(r"[0-9]+", word):
            decimal = whole(word)
            if (word[0] == "0" and len(word) > 1) or decimal is None:
                raise MatchError(f"{word[:40]} is no decimal number for OVN", start)
            return decimal, decimal.bit_length(), "decimal"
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

    def whole(self) -> Expression:
        """Parse the entire text."""
        found = self._expression(0)
        if self.token.kind != "end":
            self.fail("the end is expected")
        return found

    def _expression(self, depth: int) -> Expression:
        """Parse operands joined by `&&`, or by `||`."""
        operands = [self._operand(depth)]
        between = self.token.kind
        while between in ("&&", "||") and self._take(between):
            operands.append(self._operand(depth))
        if self.token.kind in ("&&", "||"):
            self.fail("&& and || need parentheses when used together")
        return operands[0] if len(operands) == 1 else (And if between == "&&" else Or)(tuple(operands))

    def _operand(self, depth: int) -> Expression:
        if not self._take("!"):
            return self._primary(depth)[0]
        start, self._inverted = self.token, not self._inverted
        operand, invertible = self._primary(depth)
        if not invertible:
            raise MatchError("what ! inverts must be in parentheses", start.position)
        self._inverted = not self._inverted
        return Not(operand)

    def _primary(self, depth: int) -> tuple[Expression, bool]:
        """Parse a comparison, a predicate or a parenthesised expression. Also returns whether `!` may precede it."""
        if self._take("("):
            if depth >= _DEEPEST:
                self.fail("parentheses are nested too deeply")
            found = self._expression(depth + 1)
            self._expect(")", "a closing parenthesis")
            return found, True
        if self.token.kind == "name":
            found = self._resident() if self.token.value == "is_chassis_resident" else self._of_field()
            return found, not isinstance(found, Comparison)
        constants = self._constants()
        if self.token.kind not in _RELATIONS:
            only = constants.values[0] if len(constants.values) == 1 and not constants.braces else None
            if only is not None and only.value in ("0", "1"):
                return only.value == "1", True
            self.fail("a relation, as ==, is expected")
        return self._between(constants), False

    def _resident(self) -> Expression:
        self._next()
        self._expect("(", "an opening parenthesis")
        port = self._expect("text", "the name of a port, in quotes,")
        self._expect(")", "a closing parenthesis")
        return ChassisResident(port.value[1:-1])

    def _of_field(self) -> Expression:
        """Parse `field relation constants`, or a one-bit field alone."""
        name, field, symbol = self._field()
        if self.token.kind in _RELATIONS:
            relation = self._next().value
            return self._compare(name, symbol, relation, self._constants())
        bits = field.bits if symbol.bits is None else symbol.bits[1] - symbol.bits[0] + 1
        if not bits or (bits != 1 and not self._inverted):
            self.fail(f"a relation, as ==, is expected after {name.value}")
        if field.predicate and field.level == "nominal" and self._inverted:
            raise MatchError(f"OVN cannot test that a packet is not {name.value}", name.position)
        return symbol

    def _between(self, left: _Constants) -> Expression:
        """Parse `constants relation field`, or `x < field < y`."""
        first = self._next().value
        name, _, symbol = self._field()
        lower = self._compare(name, symbol, _TURNED.get(first, first), left)
        if self.token.kind not in _RELATIONS:
            return lower
        second = self._next()
        if first[0] != second.value[0] or first[0] in "=!":
            raise MatchError("a range has the form x < field < y, or x > field > y", second.position)
        return And((lower, self._compare(name, symbol, second.value, self._constants())))

    def _field(self) -> tuple[_Token, _Field, Symbol]:
        """Parse a field, optionally with a range of bits."""
        name = self.token
        field = _FIELDS.get(name.value) if name.kind == "name" else None
        if field is None:
            known = f"{name.value!r} is no field that OVN knows" if name.value else "a field is expected"
            raise MatchError(known, name.position)
        self._next()
        if not self._take("["):
            return name, field, Symbol(name.value)
        low = high = self._bit()
        if self._take("ellipsis"):
            high = self._bit()
        self._expect("]", "a closing bracket")
        if not low <= high < field.bits:
            raise MatchError(f"{name.value} has no bits {low} to {high}", name.position)
        if field.level == "nominal" and (low, high) != (0, field.bits - 1):
            raise MatchError(f"{name.value} has no single bits", name.position)
        return name, field, Symbol(name.value, (low, high))

    def _bit(self) -> int:
        token = self._expect("number", "the number of a bit")
        if not is_whole(token.value):
            raise MatchError("the number of a bit is expected", token.position)
        return int(token.value)

    def _constants(self) -> _Constants:
        """Parse one constant, or a list in braces."""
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

    def _compare(self, name: _Token, symbol: Symbol, relation: str, constants: _Constants) -> Comparison:
        """Return the comparison. Raises MatchError if OVN does not allow it."""
        field = _FIELDS[symbol.name]
        if constants.kind and (constants.kind == "number") != bool(field.bits):
            wanted = "a number or address" if field.bits else "a name in quotes"
            raise MatchError(f"{name.value} is compared with {wanted}", constants.position)
        for value in constants.values:
            if value.bits > field.bits:
                raise MatchError(f"{value.value} is too large for {name.value}", value.position)
        ordered = relation not in ("==", "!=")
        if ordered and (constants.braces or field.level or any(value.mask != -1 for value in constants.values)):
            raise MatchError(f"{name.value} can only be compared by == and != here", name.position)
        equal = (relation == "==") != self._inverted
        if field.predicate and field.level == "nominal":
            if any(bool(value.number & 1) != equal for value in constants.values):
                raise MatchError(f"OVN cannot test that a packet is not {name.value}", name.position)
        elif field.level == "nominal" and not equal:
            raise MatchError(f"OVN cannot test that {name.value} is not some value", name.position)
        return Comparison(symbol, relation, tuple(map(_constant_of, constants.values)))


def _constant_of(token: _Token) -> Constant:
    unquoted = token.value[1:-1] if token.kind == "text" else token.value
    return Constant(token.kind, unquoted, token.number, token.mask)


def _kind(value: _Token) -> str:
    """Return the type of a constant: `text` or `number`."""
    return {"group": "text", "set": "number"}.get(value.kind, value.kind)
