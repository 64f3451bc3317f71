"""Runs an operator command: rejects unknown arguments first, prints the result, and turns errors into exit status 1."""

from __future__ import annotations

import argparse
import asyncio
import itertools
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from typing import Any

import msgspec

from ovnbridge import output
from ovnbridge.engine.failures import is_contained
from ovnbridge.model import tenant_names, typed_ports
from ovnbridge.observe.log import configure
from ovnbridge.operations import loading
from ovnbridge.operations.paths.evaluate import Unreadable
from ovnbridge.operations.sources import archive
from ovnbridge.operations.sources.files import InputError
from ovnbridge.output import FAILED, Command, Result, Stream, remark
from ovnbridge.shell import INTERRUPTED


def runner(command: Command) -> Callable[[argparse.Namespace], int]:
    """Return the function that the command line calls."""

    def run(values: argparse.Namespace) -> int:
        configure(verbosity=-2)  # the command itself reports unreadable inputs
        try:
            _take_port(values)
            with archive.opened(values):
                if getattr(values, "takes_rest", False):
                    loading.controller_settings(values)
                return _show(values, asyncio.run(command(values)))
        except KeyboardInterrupt:
            return INTERRUPTED
        except InputError as error:
            remark(_for_people(values, str(error)))
            return FAILED
        except Unreadable as error:
            remark(f"cannot evaluate {error}")
            return FAILED
        except SystemExit as error:  # an invalid flag value; status 2 would mean a negative result
            return FAILED if error.code else 0
        except Exception as error:
            if not is_contained(error):
                raise
            remark("the answer depends on an object that is not compiled")
            return FAILED

    return run


def _take_port(values: argparse.Namespace) -> None:
    """argparse leaves over the second word of `udp 53`, and the words of `trace` that follow an option."""
    words = list(itertools.takewhile(lambda word: not word.startswith("-"), getattr(values, "rest", ())))
    if hasattr(values, "words"):
        values.words += words
        del values.rest[: len(words)]
    elif words and str(getattr(values, "port", "")).lower() in typed_ports.PROTOCOLS:
        values.port = f"{values.port}/{values.rest.pop(0)}"


def _show(values: argparse.Namespace, result: Result[Any] | Stream[Any]) -> int:
    """Print a result, with the tenants' own names for their networks."""
    if isinstance(result, Stream):
        if values.output == "text":
            named = Stream(result.values, lambda value: _for_people(values, result.line(value)))
        else:
            named = Stream(_each_with_paths(values, result.values), str)
        return asyncio.run(output.show_stream(named, values.output))
    if getattr(values, "prints_manifests", False):
        return output.show(result, values.output)
    if values.output != "text":
        return output.show(Result(_with_paths(values, result.value), result.lines, result.status), values.output)
    lines = [_for_people(values, line) for line in result.lines(result.value)]
    return output.show(Result(lines, list, result.status), "text")


def _for_people(values: argparse.Namespace, text: str) -> str:
    return tenant_names.for_people(text, getattr(values, "lookup", None))


def _with_paths(values: argparse.Namespace, value: Any) -> Any:
    if isinstance(value, list | tuple):
        return [_with_paths(values, entry) for entry in value]
    encoded = msgspec.json.encode(value)
    paths = tenant_names.paths_in(encoded.decode(), getattr(values, "lookup", None))
    return {**msgspec.json.decode(encoded), tenant_names.KEY: paths} if paths and encoded[:1] == b"{" else value


async def _each_with_paths(values: argparse.Namespace, entries: AsyncGenerator[Any, None]) -> AsyncGenerator[Any, None]:
    async with aclosing(entries):
        async for entry in entries:
            yield _with_paths(values, entry)
