"""Fixtures that several modules share."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.support.trace import Ovn, northd


@pytest.fixture
def ovn() -> Iterator[Ovn]:
    """A real NB with northd."""
    with northd() as running:
        yield running
