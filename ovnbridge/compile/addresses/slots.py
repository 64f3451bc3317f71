"""The slots of an external address, for NAT in OVN and for NAT gateways: its floating IP, and each protocol and port.

A slot has one user, or several that all share it.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Protocol

FLOATING: Final = "fip"


class User(Protocol):
    """An object that wants a slot. Its text is its kind and key."""

    @property
    def shares(self) -> bool:
        """Whether it accepts other users of the slot that also share."""


def port_slot(protocol: str, port: int | str) -> str:
    """Return the slot of a forwarded port."""
    return f"{protocol.lower() or 'tcp'} port {str(port).lstrip('0')}"


def refusal(user: User, slot: str, address_name: str, rivals: Iterable[User]) -> str | None:
    """Return why a user cannot have a slot of an address. The rivals are the users that come first."""
    for rival in rivals:
        if str(rival) == str(user) or (user.shares and rival.shares):
            continue
        if slot == FLOATING:
            return f"{rival} uses {address_name} as its floating IP: use another address"
        return f"{rival} uses {slot} of {address_name}: use another port or address"
    return None
