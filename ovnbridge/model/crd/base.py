"""The base types of all CRDs, and the way a field declares its JSON name, description and schema keywords.

A field is declared as

    gateway: Annotated[str, doc("Gateway address; …", pattern=LOWER_CASE)] = ""

Types are checked when an object is decoded. Only the API server enforces the keywords (enum, limits, patterns, CEL), so
that the controller can still read, report and delete an object stored under an older schema.

`Value`, the base of specs, omits defaults when encoded. `Status` encodes every field, because a status is written as a
merge patch, in which an omitted field would keep its old value.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Annotated, Any, ClassVar, Final

import msgspec

from ovnbridge.former import former_names
from ovnbridge.model.address import shortest
from ovnbridge.model.meta import ObjectMeta

# Keys in msgspec.Meta.extra for the schema keywords of a type alias and of a field.
TYPE_KEYWORDS = "schema.type"
FIELD_SCHEMA = "schema.field"


class Rule(msgspec.Struct, frozen=True, gc=False):
    """One CEL rule of `x-kubernetes-validations`. `field_path` is the field that the message refers to.

    A rule must evaluate without error for any value of the right type, even if a required field is missing. Validation
    ratcheting lets an update keep an invalid unchanged value, but does not apply to evaluation errors or to rules at
    the root.

    `at_creation` makes a transition rule apply to new objects too. `oldSelf` is then an optional.
    """

    rule: str
    message: str
    field_path: str = ""
    at_creation: bool = False

    def written(self) -> dict[str, Any]:
        """Return the rule as an entry of `x-kubernetes-validations`."""
        found: dict[str, Any] = {"rule": self.rule, "message": self.message}
        if self.field_path:
            found["fieldPath"] = self.field_path
        if self.at_creation:
            found["optionalOldSelf"] = True
        return found


class FieldSchema(msgspec.Struct, frozen=True, kw_only=True):
    """The schema of one field, apart from its type.

    `defaulted` puts the struct's default into the schema, so that the API server fills it in.
    """

    required: bool = False
    defaulted: bool = False
    rules: tuple[Rule, ...] = ()
    keywords: Mapping[str, Any] = {}


class ObjectSchema(msgspec.Struct, frozen=True, kw_only=True):
    """The schema settings of an object type, given as its class attribute `schema`.

    `narrowed` adds keywords to inherited fields, by JSON name. A spec can thus restrict a field that its status repeats
    without restrictions.
    """

    required: tuple[str, ...] = ()
    narrowed: Mapping[str, Mapping[str, Any]] = {}
    rules: tuple[Rule, ...] = ()
    keywords: Mapping[str, Any] = {}


def doc(
    description: str,
    *,
    required: bool = False,
    defaulted: bool = False,
    rules: tuple[Rule, ...] = (),
    list_type: str = "",
    map_keys: tuple[str, ...] = (),
    **keywords: Any,
) -> msgspec.Meta:
    """Describe a field. `keywords` are OpenAPI keywords such as enum, minimum, maxLength and pattern."""
    if list_type:
        keywords["x-kubernetes-list-type"] = list_type
    if map_keys:
        keywords["x-kubernetes-list-map-keys"] = list(map_keys)
    schema = FieldSchema(required=required, defaulted=defaulted, rules=rules, keywords=keywords)
    return msgspec.Meta(description=description, extra={FIELD_SCHEMA: schema})


def typed(*rules: Rule, **keywords: Any) -> msgspec.Meta:
    """Declare schema keywords and rules that apply to a type wherever it is used, including as a list item."""
    if rules:
        keywords["x-kubernetes-validations"] = [rule.written() for rule in rules]
    return msgspec.Meta(extra={TYPE_KEYWORDS: keywords})


def camel(name: str) -> str:
    """Convert a name such as `next_hop` to `nextHop`."""
    head, *tail = name.split("_")
    return head + "".join(word.capitalize() for word in tail)


def names(**explicit: str) -> Callable[[str], str]:
    """Return a msgspec `rename` function that uses these JSON names, and camelCase for the other fields."""
    return lambda field: explicit.get(field) or camel(field)


Int32 = Annotated[int, typed(format="int32")]
Int64 = Annotated[int, typed(format="int64")]
Time = Annotated[str, typed(format="date-time")]

MAX_COUNTED: Final = 2**53 - 1
"""The largest address count in a status. A larger JSON number can lose precision, and kubectl prints it as a float."""

if TYPE_CHECKING:
    BigInt = int
    IntOrString = int | str
    Quantity = int | str
else:
    # A count can also be a string or a float, because the API server stores values beyond 64 bits as doubles. Structs
    # call `exact` on it in __post_init__, so readers always get an int.
    BigInt = Annotated[int | float | str, typed(type="number")]
    IntOrString = Annotated[int | str, typed(**{"x-kubernetes-int-or-string": True})]
    Quantity = Annotated[
        int | str,
        typed(
            anyOf=[{"type": "integer"}, {"type": "string"}],
            pattern=(
                r"^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))"
                r"(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$"
            ),
            **{"x-kubernetes-int-or-string": True},
        ),
    ]

_INT64_END = 1 << 63


def exact(value: float | str) -> int:
    """Return a count as an int that is unchanged by a round trip through the API server.

    The server stores a value beyond 64 bits as a double, so it is rounded the same way here. Otherwise the count of an
    IPv6 subnet would never equal the stored one.
    """
    try:
        number = int(value)
        if isinstance(value, float) and number != value:
            raise ValueError
        return number if -_INT64_END <= number < _INT64_END else int(float(value))
    except (ValueError, OverflowError):
        raise ValueError(f"not a whole number: {str(value)[:40]!r}") from None


def make_exact(holder: msgspec.Struct, *fields: str) -> None:
    """Apply `exact` to BigInt fields of a struct under construction."""
    for field in fields:
        value = getattr(holder, field)
        if type(value) is not int or not -_INT64_END <= value < _INT64_END:
            msgspec.structs.force_setattr(holder, field, exact(value))


def shorten(holder: msgspec.Struct, *fields: str) -> None:
    """Normalise the IPv6 addresses in these fields of a struct under construction.

    All later code can then compare addresses as text. The object in Kubernetes is not modified. Kube-OVN rejects upper
    case in the fields that the struct lists in `_lower_case`, so such a value stays as written, for the error.
    """
    for field in fields:
        value = getattr(holder, field)
        normalise = _shortest_if_lower_case if field in getattr(holder, "_lower_case", ()) else shortest
        short = normalise(value) if isinstance(value, str) else tuple(map(normalise, value))
        if short != value:
            msgspec.structs.force_setattr(holder, field, short)


def _shortest_if_lower_case(text: str) -> str:
    return shortest(text) if text == text.lower() else text


class Value(msgspec.Struct, frozen=True, kw_only=True, gc=False, omit_defaults=True, rename=camel):
    """Base of specs and of the objects inside them. Defaults are omitted when encoded.

    `addresses` lists the fields whose IPv6 addresses are normalised (`shorten`).
    """

    schema: ClassVar[ObjectSchema] = ObjectSchema()
    addresses: ClassVar[tuple[str, ...]] = ()

    def __post_init__(self) -> None:
        """Normalise IPv6 addresses, so that they can be compared as text."""
        if self.addresses:
            shorten(self, *self.addresses)


class Status(msgspec.Struct, frozen=True, kw_only=True, gc=False, rename=camel):
    """Base of statuses. Every field is encoded, so that a merge patch also resets fields that became empty."""

    schema: ClassVar[ObjectSchema] = ObjectSchema()


class Object(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Base of the kinds. `apiVersion` and `kind` are not stored, because the type implies them."""

    schema: ClassVar[ObjectSchema] = ObjectSchema()

    metadata: ObjectMeta


class Condition(Value, frozen=True, kw_only=True):
    """A status condition in Kube-OVN's format."""

    type: Annotated[str, doc("Condition type: Ready, Validated, Init, Error, or one specific to the kind.")] = ""
    status: Annotated[str, doc("Status of the condition: True, False or Unknown.")] = ""
    reason: Annotated[str, doc("Machine-readable reason, in CamelCase.")] = ""
    message: Annotated[str, doc("Human-readable details.")] = ""
    observed_generation: Annotated[
        Int64, doc("metadata.generation of the spec that this condition was derived from.")
    ] = 0
    last_update_time: Annotated[Time, doc("When anything in this condition last changed.")] = ""
    last_transition_time: Annotated[Time, doc("When the condition's status last changed.")] = ""


Conditions = tuple[Condition, ...]


former_names(__name__, MOST_COUNTED="MAX_COUNTED")
