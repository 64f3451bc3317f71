"""Parses the numbers in annotations, labels, flags and other texts. Nothing here raises.

`int` and `float` suit no text from outside. They take signs, spaces, underscores and the digits of other scripts, and
`int` raises for more than 4,300 digits. `str.isdigit` does not guard them, because it also accepts `²`.
"""

from __future__ import annotations

import math
import re
from decimal import Decimal
from fractions import Fraction
from typing import Final

LARGEST: Final = 2**64 - 1
_WHOLE: Final = re.compile(r"[0-9]{1,40}")
_DECIMAL: Final = re.compile(r"[0-9]{1,40}(\.[0-9]{0,40})?|\.[0-9]{1,40}")
_QUANTITY: Final = re.compile(r"([0-9]{1,20}(?:\.[0-9]{1,20})?|\.[0-9]{1,20})(|M|Mi|G|Gi)")
_MEGABITS: Final[dict[str, int | Fraction]] = {
    "": 1,
    "M": 1,
    "G": 1000,
    "Mi": Fraction(2**20, 10**6),
    "Gi": Fraction(2**30, 10**6),
}


def whole(text: str, least: int = 0, most: int = LARGEST) -> int | None:
    """Return the value of a text of ASCII digits, or None for another text and for a value outside the limits."""
    if _WHOLE.fullmatch(text) and least <= (value := int(text)) <= most:
        return value
    return None


def is_whole(text: str, least: int = 0, most: int = LARGEST) -> bool:
    """Return whether `whole` accepts a text. `int` can then convert it."""
    return whole(text, least, most) is not None


def port_in(text: str) -> int | None:
    """Return a port from 1 to 65535, or None."""
    return whole(text, 1, 65535)


def decimal(text: str, least: float = 0, most: float = LARGEST) -> float | None:
    """Return the value of a text such as `2` or `0.5`, or None as `whole` does."""
    if _DECIMAL.fullmatch(text) and least <= (value := float(text)) <= most:
        return value
    return None


def megabits(limit: int | str) -> int | None:
    """Return a rate such as `100`, `1.5G` or `64Mi` in Mbit/s, rounded up, or None."""
    match = _QUANTITY.fullmatch(str(limit))
    if match is None:
        return None
    number, unit = match.groups()
    return math.ceil(Fraction(number) * _MEGABITS[unit])


def quantity(value: str | float) -> Decimal:
    """Return the number that a valid quantity of Kubernetes means, such as `200m`, `4G` or `1000Mi`."""
    text = str(value)
    if text.endswith("i"):
        return Decimal(text[:-2]) * Decimal(1024) ** " KMGTPE".index(text[-2])
    if text[-1].isalpha():
        return Decimal(text[:-1]) * Decimal(1000) ** ("num kMGTPE".index(text[-1]) - 3)
    return Decimal(text)
