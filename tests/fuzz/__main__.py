"""`python -m tests.fuzz MINUTES` fuzzes the parsers with atheris. It adds each input that raises to `found.txt`."""

from __future__ import annotations

import sys
import traceback
from pathlib import Path

import atheris

with atheris.instrument_imports(include=["ovnbridge", "ipaddress"]):
    from tests.fuzz.parsers import PARSERS, parse

NAMES = sorted(PARSERS)
places = set()


def try_input(data):
    """The first byte chooses the parser."""
    name = NAMES[data[0] % len(NAMES)] if data else NAMES[0]
    try:
        parse(name, data[1:])
    except Exception as error:  # noqa: BLE001 - the search goes on
        place = (name, type(error), traceback.extract_tb(error.__traceback__)[-1].lineno)
        if place not in places:
            places.add(place)
            with Path(__file__).with_name("found.txt").open("a") as found:
                print(name, data[1:], file=found)


corpus = Path("build/fuzz")
corpus.mkdir(parents=True, exist_ok=True)
for number, name in enumerate(NAMES):
    (corpus / name).write_bytes(bytes([number]) + PARSERS[name][2])
limits = (f"-max_total_time={int(sys.argv[1]) * 60}", "-max_len=6000", "-timeout=20", f"-artifact_prefix={corpus}/")
atheris.Setup([sys.argv[0], str(corpus), *limits], try_input)
atheris.Fuzz()
