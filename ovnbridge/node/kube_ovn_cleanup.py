"""Removes Kube-OVN's iptables rules and ipsets from a node that migrates to ovnbridge.

They would keep applying NAT based on ipsets that are no longer updated. `agent` runs this once, after its own rules are
in place. Existing connections keep their NAT, and other programs' rules are left unchanged.
"""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Iterable, Iterator
from typing import Final

from ovnbridge.node.dataplane.host_firewall import legacy_in_use

_FAMILIES: Final = ("iptables", "ip6tables")
_CHAIN: Final = re.compile(r":(OVN-\S+) ")
_KUBE_OVN_RULE: Final = re.compile(r"-j OVN-|--match-set ovn[46]0\S+ |--comment \"?ovn-subnet-gateway,")


def clean() -> list[str]:
    """Remove the rules and ipsets. Return a description of each removal or failure. Blocking."""
    sets = _run("ipset", "list", "-n")
    listed = sets.stdout if sets else ""
    names = [name for name in listed.split() if re.match(r"ovn[46]0", name)]
    if sets is not None and not names:
        return []  # skip iptables-save, which is slow with many kube-proxy rules
    done: list[str] = []
    for program in _programs():
        saved = _run(f"{program}-save")
        script = "\n".join(removal((saved.stdout if saved else "").splitlines()))
        if script:
            result = _run(f"{program}-restore", "--noflush", "--wait", "5", text=f"{script}\n")
            problem = "program missing" if result is None else result.stderr.strip()
            line_count = script.count("\n") + 1
            done.append(f"{program}: {problem or f'{line_count} lines'}")
    for name in names:
        _run("ipset", "destroy", name)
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


def _run(*command: str, text: str = "") -> subprocess.CompletedProcess[str] | None:
    """Run a program. Return None if it is not installed."""
    if shutil.which(command[0]) is None:
        return None
    return subprocess.run(command, input=text, capture_output=True, text=True, timeout=60, check=False)
