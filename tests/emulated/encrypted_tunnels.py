"""Two nodes that encrypt their tunnel, on a kernel with Open vSwitch's datapath and ESP.

The first process is the administrator, who makes the nodes' networks; each node is a process of its own with the
agent's code, strongSwan as its pod runs it, and Open vSwitch. What ovn-controller does when NB sets `ipsec` is done by
hand: it names the other end of each tunnel. The controller's code signs certificates, without an API server between.
"""

from __future__ import annotations

import asyncio
import base64
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, patch

from ovnbridge.kube import blocking
from ovnbridge.node.dataplane.ovs_reconciler import COLUMNS
from ovnbridge.node.ipsec import keys as tunnel_keys
from ovnbridge.node.ipsec import strongswan
from ovnbridge.node.ipsec.keys import TunnelKeys
from ovnbridge.node.ipsec.strongswan import Encryption, StrongSwan
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.ovsdb.client import Database
from ovnbridge.pki.openssl import make_authority, sign

ROOT = Path(__file__).parents[2]
HOME = Path("/tmp/encrypted-tunnels")
AUTHORITY = HOME / "authority"
TRUSTED = HOME / "trusted"
NODES = (1, 2)
SETUP = """
modprobe -a openvswitch veth
for node in 1 2; do ip netns add node$node; done
ip link add wire netns node1 type veth peer name wire netns node2
for node in 1 2; do
  ip -n node$node link set lo up
  ip -n node$node link set wire up
  ip -n node$node address add 192.0.2.$node/24 dev wire
done
"""
SWITCH = """
mkdir -p /run/openvswitch
ovsdb-tool create /run/openvswitch/conf.db /usr/share/openvswitch/vswitch.ovsschema
ovsdb-server /run/openvswitch/conf.db --remote=punix:/run/openvswitch/db.sock --detach --pidfile -vconsole:off
ovs-vsctl --no-wait init -- set Open_vSwitch . external_ids:system-id=chassis-{node}
ovs-vswitchd --detach --pidfile -vconsole:off
ovs-vsctl --timeout=60 add-br br-int -- add-port br-int ovn-other -- \
  set Interface ovn-other type=geneve options:remote_ip=192.0.2.{other}
ip link set br-int up mtu 1400
ip address add 10.0.0.{node}/24 dev br-int
"""


CHARON = (
    f"STRONGSWAN_CONF={shlex.quote(str(ROOT))}/image/files/kube-ovn/strongswan.conf SWANCTL_DIR=/etc/ovs_ipsec_keys "
    f"/usr/lib/ipsec/charon >> {HOME}/charon{{node}}.log 2>&1 &"
)


def run(command: str) -> str:
    return subprocess.run(["sh", "-ec", command], check=True, text=True, stdout=subprocess.PIPE).stdout


def until(what: str, condition: Callable[[], Any], seconds: float = 120) -> Any:
    end = time.monotonic() + seconds
    while not (found := condition()):
        assert time.monotonic() < end, f"{what}: not within {seconds} s"
        time.sleep(0.5)
    return found


# ---- a node


def kubernetes(path: str, body: Any = None) -> Any:
    """The API server and the controller."""
    if path.partition("?")[0].endswith(f"configmaps/{tunnel_keys.AUTHORITY}"):
        return {"data": {"cacert": TRUSTED.read_text()}}
    if body is not None:
        authority = {name: (AUTHORITY / name).read_bytes() for name in ("cacert", "cakey")}
        signed = sign(authority, base64.b64decode(body["spec"]["request"]), "1")
        kubernetes.answer = {"certificate": base64.b64encode(signed).decode()}  # type: ignore[attr-defined]
        return {"metadata": {"name": "request"}}
    return {"status": kubernetes.answer}  # type: ignore[attr-defined]


async def agent(node: int) -> None:
    blocking.request = kubernetes
    # Unlike an assignment, patch.object fails if the product has no such name.
    patch.object(tunnel_keys, "_PROPAGATION_SECONDS", 15.0).start()
    patch.object(strongswan, "_KEYS_SECONDS", 2.0).start()
    database = Database(
        name="Open_vSwitch", remotes=["unix:/run/openvswitch/db.sock"], columns=COLUMNS, leader_only=False
    )
    keys = Path("/etc/ovs_ipsec_keys")
    work = Encryption(
        switch=LocalSwitch(database),
        kernel=Kernel(),
        reporter=AsyncMock(),
        keys=TunnelKeys(keys, f"node{node}", 86400),
        daemon=StrongSwan(keys, Path("/run/openvswitch/charon.vici")),
        wanted=True,
    )
    await asyncio.gather(database.run(), work.run())


def be_node(node: int) -> None:
    """In the node's network, with directories of its own as in containers."""
    keys = HOME / f"keys{node}"
    keys.mkdir()
    Path("/etc/ovs_ipsec_keys").mkdir(exist_ok=True)
    run(f"mount -t tmpfs none /run; mount --bind {keys} /etc/ovs_ipsec_keys")
    run(SWITCH.format(node=node, other=3 - node))
    run(CHARON.format(node=node))
    (HOME / f"process{node}").write_text(str(os.getpid()))
    asyncio.run(agent(node))


# ---- the administrator


def on(node: int, command: str) -> str:
    """Run a command in a node, and return its output."""
    process = (HOME / f"process{node}").read_text()
    enter = ["nsenter", "-t", process, "-m", "-n", "-r", "-w", "sh", "-ec", command]
    done = subprocess.run(enter, text=True, capture_output=True, check=False)
    return done.stdout if done.returncode == 0 else ""


def reached() -> bool:
    return bool(on(1, "ping -qc1 -W1 10.0.0.2"))


def seen() -> set[str]:
    """What kinds of packets carry pings over the wire."""
    output = on(
        1, "ping -qi0.2 10.0.0.2 > /dev/null & timeout 60 tcpdump -nn -c9 -i wire esp or udp port 6081; kill $!"
    )
    return {next((kind for kind in ("ESP", "Geneve") if kind in line), line) for line in output.splitlines()}


def swanctl(node: int, words: str) -> str:
    return on(node, f"swanctl {words} --uri unix:///run/openvswitch/charon.vici")


def connections() -> list[str]:
    return re.findall(r"^(chassis-\S+): #\d+, ESTABLISHED", swanctl(1, "--list-sas"), re.MULTILINE)


def connected() -> bool:
    """strongSwan connects only when a packet is to be sent, so the ping comes first."""
    return reached() and bool(connections()) and reached()


def pings() -> str:
    output = (HOME / "pings").read_text()
    return output if "received" in output else ""


def certificates() -> list[str]:
    return [(HOME / f"keys{node}" / "x509" / tunnel_keys.CERTIFICATE).read_text() for node in NODES]


def new_authority(name: str) -> str:
    AUTHORITY.mkdir(exist_ok=True)
    for part, content in make_authority(name).items():
        (AUTHORITY / part).write_bytes(content)
    return (AUTHORITY / "cacert").read_text()


def say(text: str) -> None:
    print(f"{time.strftime('%T')} {text}", flush=True)


def main() -> None:
    shutil.rmtree(HOME, ignore_errors=True)
    HOME.mkdir()
    run(SETUP)
    first = new_authority("first")
    TRUSTED.write_text(first)
    for node in NODES:
        enter = ["ip", "netns", "exec", f"node{node}", "unshare", "-m", sys.executable, __file__, str(node)]
        subprocess.Popen(enter, cwd=ROOT)
    for node in NODES:
        until("a node", (HOME / f"process{node}").exists)
    until("the tunnel", reached)
    assert seen() == {"Geneve"}
    say("in clear text")

    until("certificates", lambda: all((HOME / f"keys{node}" / "swanctl.conf").exists() for node in NODES))
    for node in NODES:
        on(node, f"ovs-vsctl set Interface ovn-other options:remote_name=chassis-{3 - node}")
    until("the encrypted tunnel", connected)
    assert seen() == {"ESP"}
    assert on(1, "ping -qc1 -W5 -M do -s 1372 10.0.0.2"), "as large as a pod's packets are"
    say("encrypted")

    before = certificates()
    on(1, "ping -qi0.2 10.0.0.2 > /tmp/encrypted-tunnels/pings 2>&1 & echo $! > /tmp/encrypted-tunnels/ping")
    second = new_authority("second")
    TRUSTED.write_text(second + first)
    until("certificates of the new authority", lambda: not set(before) & set(certificates()))
    TRUSTED.write_text(second)
    until("the old one forgotten", lambda: all(len(list((HOME / f"keys{n}/x509ca").iterdir())) == 1 for n in NODES))
    swanctl(1, f"--rekey --ike {connections()[0]}")
    until("new keys", lambda: "#1, ESTABLISHED" not in swanctl(1, "--list-sas") and connections())
    on(1, "kill -INT $(cat /tmp/encrypted-tunnels/ping)")
    sent, received = map(int, re.findall(r"(\d+) (?:packets transmitted|received)", until("pings", pings)))
    say(f"{sent - received} of {sent} pings lost while the authority changed")
    assert sent - received < 10
    assert seen() == {"ESP"}
    swanctl(1, f"--terminate --ike {connections()[0]}")
    until("a new connection", connected)
    say("another authority")

    for node in NODES:
        on(node, "ovs-vsctl remove Interface ovn-other options remote_name")
    until("clear text", lambda: seen() == {"Geneve"})
    until("nothing left", lambda: not any(on(n, "ip xfrm state; ip xfrm policy | grep udp || :") for n in NODES), 200)
    say("in clear text again")

    for node in NODES:
        on(node, f"ovs-vsctl set Interface ovn-other options:remote_name=chassis-{3 - node}")
    until("the encrypted tunnel", connected)
    on(2, "kill -KILL $(cat /run/charon.pid); ip xfrm state flush; ip xfrm policy flush")
    on(2, CHARON.format(node=2))
    until("the node that was lost", lambda: reached() and seen() == {"ESP"}, 180)


if __name__ == "__main__":
    if len(sys.argv) > 1:
        be_node(int(sys.argv[1]))
    try:
        main()
    except AssertionError:
        for node in NODES:
            print(swanctl(node, "--list-conns"), swanctl(node, "--list-sas"), on(node, "ip xfrm state; ip xfrm policy"))
            print((HOME / f"charon{node}.log").read_text()[-5000:])
        raise
    print("as it should be")
