"""Runs a task whose settings can change."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar

T = TypeVar("T")


class Restarter(Generic[T]):
    """Runs `work(settings)`, and starts it again when the settings change. Nothing runs while they are None."""

    def __init__(self, work: Callable[[T], Coroutine[Any, Any, None]]) -> None:
        self._work = work
        self._settings: T | None = None
        self._changed = asyncio.Event()

    def follow(self, settings: T | None) -> None:
        """Use these settings from now on."""
        if settings != self._settings:
            self._settings = settings
            self._changed.set()

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            self._changed.clear()
            if self._settings is None:
                await self._changed.wait()
                continue
            async with asyncio.TaskGroup() as tasks:
                task = tasks.create_task(self._work(self._settings))
                await self._changed.wait()
                task.cancel()
