"""The words that differ between an nftables rule for IPv4 and the same rule for IPv6."""

from __future__ import annotations

from typing import Final, NamedTuple


class Family(NamedTuple):
    """An IP family. `word` is its protocol keyword."""

    version: int
    word: str

    @property
    def saddr(self) -> str:
        """The packet's source."""
        return f"{self.word} saddr"

    @property
    def daddr(self) -> str:
        """The packet's destination."""
        return f"{self.word} daddr"

    @property
    def client(self) -> str:
        """The client's own address, in both directions and after any NAT."""
        return f"ct original {self.saddr}"

    @property
    def dialled(self) -> str:
        """The address to which the client connected, in both directions and after any NAT."""
        return f"ct original {self.daddr}"

    @property
    def ttl(self) -> str:
        """The field that each router decrements."""
        return "ip ttl" if self.version == 4 else "ip6 hoplimit"


IPV4: Final = Family(4, "ip")
IPV6: Final = Family(6, "ip6")
BOTH: Final = (IPV4, IPV6)


def family_of(address: str) -> Family:
    """Return the family of an address or a CIDR."""
    return IPV6 if ":" in address else IPV4


class PerFamily(str):
    """The name of two sets or maps, such as `nodes` for `nodes4` and `nodes6`."""

    __slots__ = ()

    def name(self, family: Family) -> str:
        """Return the name of one of them."""
        return f"{self}{family.version}"

    def holding(self, address: str) -> str:
        """Return the name of the one for an address's family."""
        return self.name(family_of(address))

    def of(self, family: Family) -> str:
        """Return a rule's reference to one of them."""
        return f"@{self.name(family)}"
