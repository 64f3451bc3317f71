"""The node agent's TCP and UDP ports for connection checks, asked from a pod and from another node."""

from __future__ import annotations

import pytest

from tests.support.labs import chart_lab
from tests.support.manifests import apply, pod

pytestmark = pytest.mark.slow

CHECK = """
import socket, sys
socket.create_connection((sys.argv[1], 8200), timeout=5).close()
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
udp.settimeout(2)
udp.bind(("", int(sys.argv[2])))
udp.sendto(b"health check", (sys.argv[1], 8101))
print(udp.recv(99).decode())
"""


async def test_the_agent_answers_on_both_ports() -> None:
    async with chart_lab(nodes=2, cni_args=["--enable-verbose-conn-check", "--tcp-conn-check-port=8200"]) as lab:
        await apply(lab, pod("client", "node1"))
        await lab.wait_pods("default")
        command = ("/usr/bin/python3", "-c", CHECK, lab.options.node_addresses(2)[0])
        assert (await lab.exec("client", *command, "0")).stdout == "health check\n"
        assert (await lab.node_exec("node1", *command, "0")).stdout == "health check\n"
        echo = await lab.node_exec("central", *command, "8101", check=False)
        assert "timed out" in echo.stderr, "two servers must not answer each other"
