"""Decodes objects as tolerantly as Kubernetes does.

`Decoder` is what a reflector uses instead of msgspec's: one pass when the input is as the schema says, a second,
slower one when it holds nulls. Whatever the input, the only error is msgspec.ValidationError.

Kubernetes takes NUL characters in texts, and OVSDB servers end the connection at one. So they end here: each becomes
U+FFFD, the sign for what cannot be represented.
"""

from __future__ import annotations

from typing import Any, Final, Generic, TypeVar

import msgspec

T = TypeVar("T")

UNREPRESENTABLE: Final = "\ufffd"
"""What stands for a NUL character."""
_NUL: Final = b"\\u0000"


class Decoder(Generic[T]):
    """Decodes JSON into `kind`. Unknown fields are ignored, null means absent, types are checked."""

    def __init__(self, kind: type[T]) -> None:
        self._kind = kind
        self._decoder = msgspec.json.Decoder(kind)

    def decode(self, data: bytes | str) -> T:
        """The value; msgspec.ValidationError, with the path of the offending field, when there is none."""
        try:
            try:
                text = data.encode() if isinstance(data, str) else bytes(data)
                if text.rfind(_NUL) >= 0:  # from the end: backslashes are rarer than zeros
                    return convert(msgspec.json.decode(data), self._kind)
                return self._decoder.decode(data)
            except msgspec.ValidationError:
                return convert(msgspec.json.decode(data), self._kind)
        except msgspec.ValidationError:
            raise
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise msgspec.ValidationError(f"not valid JSON: {error} - at `$`") from None


def convert(data: Any, kind: type[T]) -> T:
    """Like `Decoder.decode`, for JSON that is already decoded into dicts and lists."""
    try:
        return msgspec.convert(_clean(data), kind)
    except RecursionError:
        raise msgspec.ValidationError("nested too deeply - at `$`") from None


def _clean(value: Any) -> Any:
    """Without nulls, and without NUL characters."""
    if isinstance(value, str):
        return value.replace("\0", UNREPRESENTABLE)
    if isinstance(value, dict):
        return {_clean(name): _clean(field) for name, field in value.items() if field is not None}
    if isinstance(value, list | tuple):
        return [_clean(item) for item in value]
    return value
