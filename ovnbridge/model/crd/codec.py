"""Decodes objects as tolerantly as Kubernetes does.

Reflectors use `Decoder` instead of msgspec's. It decodes in one pass, and falls back to a slower pass if the input
contains nulls. It raises only msgspec.ValidationError.

Kubernetes accepts NUL characters in strings, but an OVSDB server closes the connection when it receives one. Each NUL
is therefore replaced with U+FFFD.
"""

from __future__ import annotations

from typing import Any, Final, Generic, TypeVar

import msgspec

T = TypeVar("T")

UNREPRESENTABLE: Final = "\ufffd"
"""The replacement for a NUL character."""
INVALID_JSON: Final = (msgspec.DecodeError, ValueError, RecursionError)
"""What decoding the JSON of an annotation can raise. msgspec recurses even into a field that it skips."""
_NUL: Final = b"\\u0000"


class Decoder(Generic[T]):
    """Decodes JSON into `kind`. Unknown fields are ignored, null means absent, types are checked."""

    def __init__(self, kind: type[T]) -> None:
        self._kind = kind
        self._decoder = msgspec.json.Decoder(kind)

    def decode(self, data: bytes | str) -> T:
        """Return the decoded value. Raise msgspec.ValidationError, with the path of the bad field, if that fails."""
        try:
            try:
                text = data.encode() if isinstance(data, str) else bytes(data)
                if text.rfind(_NUL) >= 0:  # Search from the end: backslashes are rarer than zeros.
                    return convert(msgspec.json.decode(data), self._kind)
                return self._decoder.decode(data)
            except msgspec.ValidationError:
                return convert(msgspec.json.decode(data), self._kind)
        except msgspec.ValidationError:
            raise
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise msgspec.ValidationError(f"not valid JSON: {error} - at `$`") from None


def convert(data: Any, kind: type[T]) -> T:
    """Convert JSON that is already parsed into dicts and lists, with the rules of `Decoder.decode`."""
    try:
        return msgspec.convert(_clean(data), kind)
    except RecursionError:
        raise msgspec.ValidationError("nested too deeply - at `$`") from None


def _clean(value: Any) -> Any:
    """Remove null fields and replace NUL characters, recursively."""
    if isinstance(value, str):
        return value.replace("\0", UNREPRESENTABLE)
    if isinstance(value, dict):
        return {_clean(name): _clean(field) for name, field in value.items() if field is not None}
    if isinstance(value, list | tuple):
        return [_clean(item) for item in value]
    return value
