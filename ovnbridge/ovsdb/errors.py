"""The errors of the OVSDB client."""

from __future__ import annotations

from typing import Any


class OvsdbError(Exception):
    """The base class of this package's errors."""


class SessionLost(OvsdbError):
    """The connection ended. The message gives the reason."""


class ProtocolError(SessionLost):
    """The peer sent something that OVSDB does not allow."""


class NotConnected(OvsdbError):
    """Nothing was sent, because there is no synchronized connection."""


class Unsendable(OvsdbError):
    """A request contains data that an OVSDB server cannot parse. Nothing was sent."""


class OutcomeUnknown(OvsdbError):
    """The request was sent but no result arrived. It may or may not have been committed."""


class RequestError(OvsdbError):
    """The server answered a request with a JSON-RPC error."""

    def __init__(self, method: str, error: Any) -> None:
        super().__init__(f"{method}: {error}")
        self.error = error

    @property
    def name(self) -> str:
        """The error string of RFC 7047."""
        return str(self.error.get("error", "")) if isinstance(self.error, dict) else str(self.error)


class TransactionError(OvsdbError):
    """The server rejected a transaction, and nothing was committed.

    `index` is that of the failing operation, or None if the commit as a whole failed.
    """

    def __init__(self, error: str, details: str, index: int | None) -> None:
        super().__init__(f"{error}: {details}" if details else error)
        self.error = error
        self.details = details
        self.index = index


class Deposed(OvsdbError):
    """Another leader's epoch is in the database, so this process must stop writing."""
