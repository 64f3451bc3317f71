"""The entry point of `python -m ovnbridge` and of the installed `ovnbridge` command."""

from __future__ import annotations

from collections.abc import Callable

from ovnbridge import shell


def _load() -> Callable[[], int]:
    from ovnbridge.cli import main

    return main


def main() -> int:
    """Run the CLI and return the exit status."""
    return shell.run(_load)


if __name__ == "__main__":
    raise SystemExit(main())
