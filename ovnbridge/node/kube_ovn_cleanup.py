"""Removes Kube-OVN's iptables rules and ipsets from a node that migrates to ovnbridge.

They would keep applying NAT based on ipsets that are no longer updated. `agent` runs this once, after its own rules are
in place. Existing connections keep their NAT, and other programs' rules are left unchanged.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Final

from ovnbridge import programs
from ovnbridge.node.dataplane.host_tables import legacy_in_use

_FAMILIES: Final = ("iptables", "ip6tables")
_CHAIN: Final = re.compile(r":(OVN-\S+) ")
_KUBE_OVN_RULE: Final = re.compile(r"-j OVN-|--match-set ovn[46]0\S+ |--comment \"?ovn-subnet-gateway,")
_FAILURES: Final = (programs.ToolError, OSError)
_run: Final = partial(programs.run, timeout=60, stdin="")


def clean() -> list[str]:
    """Remove the rules and ipsets. Return a description of each removal or failure. Blocking."""
    try:
        names = [name for name in _run("ipset", "list", "-n").split() if re.match(r"ovn[46]0", name)]
        if not names:
            return []  # skip iptables-save, which is slow with many kube-proxy rules
    except _FAILURES:
        names = []
    done: list[str] = []
    failed = False
    for program in _programs():
        try:
            if lines := list(removal(_run(f"{program}-save").splitlines())):
                _run(f"{program}-restore", "--noflush", "--wait", "5", stdin="\n".join((*lines, "")))
                done.append(f"{program}: {len(lines)} lines")
        except _FAILURES as error:
            failed = True
            done.append(f"{program} failed: {error}")
    if failed:  # The ipsets make the agent's next start try again.
        return done
    for name in names:
        try:
            _run("ipset", "destroy", name)
        except _FAILURES as error:
            done.append(f"ipset {name} failed: {error}")
    return [*done, f"ipsets: {len(names)}"]


def _programs() -> Iterator[str]:
    yield from _FAMILIES
    if legacy_in_use():
        yield from (f"{family}-legacy" for family in _FAMILIES)


def removal(saved: Iterable[str]) -> Iterator[str]:
    """Yield the `iptables-restore --noflush` input that removes Kube-OVN's rules from `iptables-save` output."""
    table = ""
    rules = list[str]()
    chains = list[str]()
    for line in saved:
        if line.startswith("*"):
            table = line
            rules = []
            chains = []
        elif declared := _CHAIN.match(line):
            chains.append(declared[1])
        elif line.startswith("-A ") and not line.startswith("-A OVN-") and _KUBE_OVN_RULE.search(line):
            rules.append(f"-D{line[2:]}")
        elif line == "COMMIT" and (rules or chains):
            yield table
            yield from rules
            yield from (f"-F {chain}" for chain in chains)
            yield from (f"-X {chain}" for chain in chains)
            yield line
