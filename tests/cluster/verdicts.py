"""Run on a lab's central host: the verdicts of `policy check` and `trace` for many connections, from one state.

The argument is a JSON list of [source, address, protocol, port]. For each, the output has both commands' paths.
"""

from __future__ import annotations

import asyncio
import functools
import json
import os
import sys

import msgspec

from ovnbridge.operations.dry_run import dry_run
from ovnbridge.operations.policy.check import Checker, check
from ovnbridge.operations.sources.live import from_cluster
from ovnbridge.operations.tracing import command, ovn_trace
from ovnbridge.ovn.remotes import tls_files
from ovnbridge.roles.controller_flags import FLAGS, compile_options
from ovnbridge.settings import FLAGS_VARIABLE, parse

NB, SB = (os.environ["OVN_NB_ADDR"],), (os.environ["OVN_SB_ADDR"],)


async def main(questions: list[tuple[str, str, str, int]]) -> None:
    state, _ = await from_cluster("", NB, SB)
    settings, _ = parse(FLAGS, os.environ[FLAGS_VARIABLE].split(), prog="verdicts")
    await dry_run(state, compile_options(settings))
    checker, run = Checker(state), functools.cache(functools.partial(ovn_trace.run, SB, tls_files(settings)))
    answers = []
    for source, target, protocol, port in questions:
        asked = f"{protocol}/{port}" if port else protocol
        start = checker.ends.end(source)
        paths = [path for one in checker.ends.targets(target, asked, start) for path in checker.paths(start, one)]
        output = {"policy": {"status": check(checker, source, target, asked).status, "paths": paths}}
        if start.node:  # trace does not begin outside the cluster
            traced = command.trace(state, command.Request(source, target, "", protocol, port), run)
            output["trace"] = {"status": traced.status, "paths": traced.value.paths}
        answers.append(output)
    sys.stdout.buffer.write(msgspec.json.encode(answers))


if __name__ == "__main__":
    asyncio.run(main(json.loads(sys.argv[1])))
