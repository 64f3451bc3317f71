"""Measures the memory that two unusual imports save: `tools/with-image-programs python -m bench.imports`.

Each case imports a process's modules in a new interpreter: once as they are, and once after the module that they avoid.
"""

from __future__ import annotations

import statistics
import subprocess
import sys
import timeit
from functools import partial

from bench.processes import resident
from bench.report import Measurement, table
from bench.stack import ROOT

_CASES = {
    "agent_without_pyroute2_clients_mib": ("ovnbridge.roles.cni", "pyroute2"),  # node/pyroute2.py
    "supervisor_without_asyncio_mib": ("ovnbridge.ovn.command", "asyncio"),  # ovn/control.py
}


def _resident_after(*modules: str) -> float:
    """Return the MiB of an interpreter that has imported these modules."""
    program = f"import sys, {', '.join(modules)}; print(flush=True); sys.stdin.read()"
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", program], cwd=ROOT, stdin=pipe, stdout=pipe) as process:
        assert process.stdout is not None
        if not process.stdout.readline():
            raise ImportError(", ".join(modules))
        return resident(process.pid)


def start_times() -> list[Measurement]:
    """Return the median time of `ovnbridge --help` and of `ovnbridge --version`."""
    subprocess.run([sys.executable, "-m", "compileall", "-q", ROOT / "ovnbridge", ROOT / "lab"], check=True)
    measurements = []
    for option in ("help", "version"):
        command = [sys.executable, "-m", "ovnbridge", f"--{option}"]
        run = partial(subprocess.run, command, cwd=ROOT, check=True, stdout=subprocess.DEVNULL)
        seconds = statistics.median(timeit.repeat(run, repeat=5, number=1))
        measurements.append(Measurement(name=f"{option}_start_ms", value=1000 * seconds, unit="ms"))
    return measurements


def main() -> None:
    """Print each process's memory, with that of the ordinary import as the baseline."""
    # As in the image; compiling at the start would take memory.
    subprocess.run([sys.executable, "-m", "compileall", "-q", ROOT / "ovnbridge"], check=True)
    measurements = [
        Measurement(name=name, value=_resident_after(module), unit="MiB", baseline=_resident_after(avoided, module))
        for name, (module, avoided) in _CASES.items()
    ]
    print(table([*measurements, *start_times()]))


if __name__ == "__main__":
    main()
