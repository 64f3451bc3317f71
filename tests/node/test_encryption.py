"""strongSwan accepts what the agent writes, and a node whose kernel cannot encrypt reports it.

That packets are encrypted needs another kernel: tests/emulated/encrypted_tunnels.py.
"""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from rig import Rig, Switch, eventually, run, until

from ovnbridge.node.ipsec import strongswan as encryption
from ovnbridge.node.ipsec.strongswan import StrongSwan, Tunnel, check_kernel, tunnels
from ovnbridge.node.linux import netns
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.ovn.tools import ToolError
from ovnbridge.pki.openssl import make_authority, make_certificate

CONFIGURATION = Path(__file__).parents[2] / "image/files/kube-ovn/strongswan.conf"
CHARON = Path("/usr/lib/ipsec/charon")
START = """
mount -t tmpfs none /run
ip link add wire type veth peer name other
ip link set wire up
ip address add 192.0.2.1/24 dev wire
exec {charon}
"""


@pytest.fixture
def daemon(tmp_path: Path) -> Iterator[tuple[StrongSwan, int]]:
    """A node's strongSwan in a network of its own, and its process."""
    socket, keys = tmp_path / "vici", tmp_path / "keys"
    text = CONFIGURATION.read_text().replace("/run/openvswitch/charon.vici", str(socket))
    (tmp_path / "strongswan.conf").write_text(text)
    made = make_certificate(make_authority("test"))
    for folder, name in {"x509": "cert", "x509ca": "cacert", "private": "key"}.items():
        (keys / folder).mkdir(parents=True)
        (keys / folder / "tunnels.pem").write_bytes(made[name])
    command = ["unshare", "-n", "-m", "sh", "-ec", START.format(charon=CHARON)]
    settings = {
        "STRONGSWAN_CONF": str(tmp_path / "strongswan.conf"),
        "SWANCTL_DIR": str(keys),
        "PATH": "/usr/sbin:/usr/bin",
    }
    with (tmp_path / "log").open("wb") as log:
        process = subprocess.Popen(
            command, env={**os.environ, **settings}, stdin=subprocess.DEVNULL, stdout=log, stderr=log
        )
    try:
        until(socket.exists)
        yield StrongSwan(keys, socket), process.pid
    finally:
        process.kill()
        process.wait()


def encrypted(process: int) -> set[str]:
    """What the kernel lets pass encrypted only."""
    output = run("nsenter", "-t", str(process), "-n", "ip", "xfrm", "policy")
    return {line.strip() for line in output.splitlines() if " proto " in line and line.startswith("src")}


@pytest.mark.root
def test_strongswan_takes_the_tunnels(daemon: tuple[StrongSwan, int]) -> None:
    strongswan, process = daemon
    rows = [
        {"type": "geneve", "options": {"remote_ip": "192.0.2.2", "remote_name": "5b0a-2", "key": "flow"}},
        {"type": "vxlan", "options": {"remote_ip": "192.0.2.3", "remote_name": "5b0a-3", "local_ip": "192.0.2.1"}},
        {"type": "geneve", "options": {"remote_ip": "192.0.2.4"}},
        {"type": "internal", "options": {}},
    ]
    wanted = set(tunnels(rows))
    assert {tunnel.remote for tunnel in wanted} == {"192.0.2.2", "192.0.2.3"}
    assert strongswan.load("5b0a-1", wanted)
    geneve = {
        "src 192.0.2.1/32 dst 192.0.2.2/32 proto udp dport 6081",
        "src 192.0.2.2/32 dst 192.0.2.1/32 proto udp dport 6081",
        "src 192.0.2.1/32 dst 192.0.2.2/32 proto udp sport 6081",
        "src 192.0.2.2/32 dst 192.0.2.1/32 proto udp sport 6081",
    }
    vxlan = {line.replace("192.0.2.2", "192.0.2.3").replace("6081", "4789") for line in geneve}
    assert encrypted(process) == geneve | vxlan
    assert not strongswan.load("5b0a-1", wanted), "nothing new"
    assert strongswan.load("5b0a-1", {tunnel for tunnel in wanted if tunnel.kind == "geneve"})
    assert encrypted(process) == geneve
    assert strongswan.load("5b0a-1", set[Tunnel]())
    assert not encrypted(process)


@pytest.mark.parametrize(
    ("userspace", "problem"), [(True, "IPsec needs the kernel datapath"), (False, "this kernel cannot encrypt packets")]
)
async def test_a_node_that_cannot_encrypt_reports_it(
    switch: Switch, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, userspace: bool, problem: str
) -> None:
    if not userspace:
        monkeypatch.setattr(LocalSwitch, "userspace", False)
        with contextlib.suppress(ToolError):
            check_kernel()
            pytest.skip("this kernel can")
    monkeypatch.setattr(encryption, "_REPORT_AFTER_SECONDS", 0.0)
    async with Rig(switch, keys=tmp_path, encrypted=True) as rig:
        await eventually(lambda: rig.api.events)
        (event,) = rig.api.events
        assert (event["involvedObject"]["kind"], event["reason"]) == ("Node", "TunnelsNotEncrypted")
        assert event["message"].startswith(problem)
        assert rig.agent.not_ready() == event["message"]


@pytest.mark.root
def test_turning_encryption_off_keeps_the_policies_of_another_vpn(daemon: tuple[StrongSwan, int]) -> None:
    strongswan, process = daemon
    assert strongswan.load("a", [Tunnel("b", "192.0.2.2", "%any", "geneve"), Tunnel("c", "192.0.2.3", "%any", "vxlan")])
    other = "src 10.1.0.0/16 dst 10.2.0.0/16 proto udp dport 53"
    enter = ("nsenter", "-t", str(process), "-n")
    template = "dir out tmpl src 192.0.2.1 dst 192.0.2.9 proto esp reqid 77 mode tunnel"
    run(*enter, "ip", "xfrm", "policy", "add", *other.split(), *template.split())
    assert len(encrypted(process)) == 9
    owned = re.findall(r"dst 192.0.2.2/32 .* reqid (\d+)", run(*enter, "ip", "-oneline", "xfrm", "policy"))[0]
    for peer, mode in (("192.0.2.2", "transport"), ("192.0.2.9", "tunnel")):  # states that need no ESP module
        state = f"allocspi src 192.0.2.1 dst {peer} proto esp reqid {owned} mode {mode}"
        run(*enter, "ip", "xfrm", "state", *state.split())
    with netns.entered(f"/proc/{process}/ns/net"):
        strongswan.forget()
    assert re.findall(r"^src \S+ dst (\S+)", run(*enter, "ip", "xfrm", "state"), re.MULTILINE) == ["192.0.2.9"]
    assert encrypted(process) == {other}
