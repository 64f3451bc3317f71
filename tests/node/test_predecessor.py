"""Rules of Kube-OVN go from the real kernel, those of others stay."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import suppress

import pytest
from rig import inside, run

from ovnbridge.node import kube_ovn_cleanup

pytestmark = pytest.mark.root

NAT = """*nat
:OVN-POSTROUTING - [0:0]
:OVN-MASQUERADE - [0:0]
:OVN-NAT-POLICY - [0:0]
:KUBE-POSTROUTING - [0:0]
-A POSTROUTING -m comment --comment "kubernetes postrouting rules" -j KUBE-POSTROUTING
-I POSTROUTING -m comment --comment "kube-ovn postrouting rules" -j OVN-POSTROUTING
-A OVN-POSTROUTING -m mark --mark 0x4000/0x4000 -j OVN-MASQUERADE
-A OVN-POSTROUTING -m set --match-set {p}subnets-nat src -m set ! --match-set {p}subnets dst -j OVN-MASQUERADE
-A OVN-POSTROUTING -m set --match-set {p}subnets-nat src -j OVN-NAT-POLICY
-A OVN-MASQUERADE -j MARK --set-xmark 0x0/0xffffffff
-A OVN-MASQUERADE -j MASQUERADE --random-fully
-A KUBE-POSTROUTING -m mark ! --mark 0x4000/0x4000 -j RETURN
COMMIT
*filter
-A FORWARD -m set --match-set {p}subnets src -j ACCEPT
-A FORWARD -m set --match-set {p}subnets dst -j ACCEPT
-A FORWARD -s {cidr} -m comment --comment "ovn-subnet-gateway,ovn-default"
-A FORWARD -i docker0 -j ACCEPT
COMMIT
"""
NAMESPACE = f"obn-old-{os.getpid()}"
FAMILIES = (("inet", "ovn40", "ip", "10.16.0.0/16"), ("inet6", "ovn60", "ip6", "fd00::/64"))
OTHERS = [
    "-A FORWARD -i docker0 -j ACCEPT",
    "-A KUBE-POSTROUTING -m mark ! --mark 0x4000/0x4000 -j RETURN",
    '-A POSTROUTING -m comment --comment "kubernetes postrouting rules" -j KUBE-POSTROUTING',
]


@pytest.fixture
def node() -> Iterator[None]:
    """A network namespace with Kube-OVN's rules."""
    if shutil.which("iptables") is None or shutil.which("ipset") is None:
        pytest.skip("needs iptables and ipset")
    with suppress(AssertionError):
        run("ip", "netns", "del", NAMESPACE)
    run("ip", "netns", "add", NAMESPACE)
    try:
        with inside(NAMESPACE):
            for family, prefix, word, cidr in FAMILIES:
                for name in ("subnets", "subnets-nat"):
                    run("ipset", "create", f"{prefix}{name}", "hash:net", "family", family)
                rules = NAT.format(p=prefix, cidr=cidr)
                restore = [f"{word}tables-restore", "--noflush"]
                subprocess.run(restore, input=rules, text=True, check=True, timeout=30)
            yield
    finally:
        run("ip", "netns", "del", NAMESPACE)


def test_only_its_rules_go(node: None) -> None:
    done = kube_ovn_cleanup.clean()
    assert [text.partition(":")[0] for text in done] == ["iptables", "ip6tables", "ipsets"]
    for program in ("iptables-save", "ip6tables-save"):
        saved = run(program)
        assert "OVN" not in saved
        assert "ovn" not in saved
        assert sorted(line for line in saved.splitlines() if line.startswith("-A")) == OTHERS
    assert run("ipset", "list", "-n") == ""
    assert kube_ovn_cleanup.clean() == []


@pytest.mark.parametrize("program", ["iptables-save", "ip6tables-restore"])
def test_a_failure_is_reported_and_the_next_call_finishes(node: None, tmp_path, monkeypatch, program) -> None:
    (tmp_path / program).write_text("#!/bin/sh\necho 'another program holds the lock' >&2\nexit 4\n")
    (tmp_path / program).chmod(0o755)
    with monkeypatch.context() as patch:
        patch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
        assert f"{program.partition('-')[0]} failed: another program holds the lock" in kube_ovn_cleanup.clean()
    assert kube_ovn_cleanup.clean()[-1] == "ipsets: 4"
    assert "OVN" not in run("iptables-save") + run("ip6tables-save") + run("ipset", "list", "-n").upper()
