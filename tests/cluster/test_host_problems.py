"""A running agent reports a kernel that rejects a rule, and follows the host's firewall."""

from __future__ import annotations

import json
import os
import shutil

from tests.support.labs import chart_lab
from tests.support.waiting import until

NFT = """#!/bin/sh
# While the file exists, this is the nft of a kernel without nft_fib_inet.
[ -e '{lacks}' ] && [ "$1" = -f ] || exec '{nft}' "$@"
script=$(cat)
case $script in *" fib "*) echo 'Error: Could not process rule: No such file or directory' >&2; exit 1 ;; esac
printf '%s\\n' "$script" | exec '{nft}' -f -
"""


async def test_a_missing_module_is_reported_until_it_is_loaded(tmp_path, monkeypatch):
    lacks = tmp_path / "lacks"
    lacks.touch()
    (tmp_path / "nft").write_text(NFT.format(lacks=lacks, nft=shutil.which("nft")))
    (tmp_path / "nft").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    async with chart_lab(nodes=1) as lab:

        async def condition(status):
            conditions = json.loads(await lab.kubectl("get", "node", "node1", "-o", "json"))["status"]["conditions"]
            found = (entry for entry in conditions if entry["type"] == "NetworkRulesRejected")
            return next((entry for entry in found if entry["status"] == status), None)

        async def served(path):
            return (await lab.node_exec("node1", "curl", "-sS", f"http://172.30.0.101:10665/{path}")).stdout

        assert "it lacks the module nft_fib_inet" in (await until(lambda: condition("True"), "it is true"))["message"]
        assert "it lacks the module nft_fib_inet" in await served("observed")
        sample = 'ovnbridge_node_rules_rejected{node_name="node1",missing="the module nft_fib_inet"} 1'
        assert sample in await served("metrics")
        lacks.unlink()
        await lab.node_exec("node1", "nft", "add", "chain", "inet", "ovnbridge", "stray")  # It spares the pause.
        await until(lambda: condition("False"), "it is false")
        assert "nft_fib_inet" not in await served("observed") + await served("metrics")
        assert "closed." not in (await lab.node_exec("node1", "nft", "list", "chains")).stdout


async def test_the_agent_notices_a_destination_that_a_chain_of_the_host_closes():
    async with chart_lab(nodes=1) as lab:

        async def own_rules_have(words):
            return words in (await lab.node_exec("node1", "iptables-nft", "-S")).stdout

        await lab.node_exec(
            "node1", "sh", "-c", "iptables-nft -N DOCKER-USER && iptables-nft -A FORWARD -j DOCKER-USER"
        )
        await until(lambda: own_rules_have("-A OVNBRIDGE-FORWARD -i ovn0"), "the accept")
        await lab.wait_until_idle()
        await lab.node_exec("node1", "iptables-nft", "-A", "DOCKER-USER", "-d", "203.0.113.9", "-j", "DROP")
        await until(lambda: own_rules_have("-A OVNBRIDGE-FORWARD -d 203.0.113.9/32"), "the exception")
