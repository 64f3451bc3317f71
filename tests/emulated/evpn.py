"""An egress gateway's program joins the EVPN of an FRR peer, on a kernel with VRFs.

Runs as root in an emulated host (`tools/emulated`), and fails with an AssertionError. Network namespaces:

    client - router (the VPC's) - gateway - spine - leaf (FRR, a VTEP) - server (in the VPN)
"""

from __future__ import annotations

import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from msgspec.structs import replace

from ovnbridge.gateway.egress.rules import VPN_RULES
from ovnbridge.model.egress_plan import READY_PORT, Bgp, Evpn, Plan, Side, encode
from ovnbridge.node.linux import netns

SETUP = """
modprobe -a vrf vxlan bridge veth nf_tables nft_nat nft_masq nft_ct nft_chain_nat
for name in client router gateway spine leaf server; do
  ip netns add $name
  ip netns exec $name sysctl -qw net.ipv6.conf.default.accept_dad=0 net.ipv4.conf.default.rp_filter=1
  ip -n $name link set lo up
done
for name in router spine leaf; do
  ip netns exec $name sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv4.conf.default.rp_filter=0
done
ip -n client link add eth0 up type veth peer name clients netns router
ip -n gateway link add eth0 up mtu 1400 type veth peer name gateways address 02:00:00:00:00:01 mtu 1400 netns router
ip -n gateway link add net1 up type veth peer name wire netns spine
ip -n leaf link add uplink up type veth peer name leaves netns spine
ip -n server link add eth0 up type veth peer name servers netns leaf
ip -n client -batch - << END
address add 10.70.0.10/24 dev eth0
address add 10.70.0.200/24 dev eth0
address add fd00:70::10/64 dev eth0
address add fd00:70::200/64 dev eth0
route add default via 10.70.0.1
route add ::/0 via fd00:70::1
END
ip -n router -batch - << END
link set clients up
link set gateways up
address add 10.70.0.1/24 dev clients
address add fd00:70::1/64 dev clients
address add 10.71.0.1/24 dev gateways
address add fd00:71::1/64 dev gateways
route add default via 10.71.0.2
route add ::/0 via fd00:71::2
END
ip -n gateway -batch - << END
address add 10.71.0.2/24 dev eth0
address add fd00:71::2/64 dev eth0
address add 172.31.0.20/24 dev net1
route add default via 10.71.0.1
route add ::/0 via fd00:71::1
END
ip -n spine -batch - << END
link set wire up
link set leaves up
address add 172.31.0.1/24 dev wire
address add 172.32.0.1/24 dev leaves
route add 10.70.0.0/24 via 172.31.0.20
END
ip -n leaf -batch - << END
link add name red up type vrf table 10
link add name switch up master red type bridge
link add name tunnel up master switch type vxlan id 70000 local 172.32.0.2 dstport 4789 nolearning
link add name blue up type vrf table 11
link add name switch2 up master blue type bridge
link add name tunnel2 up master switch2 type vxlan id 200 local 172.32.0.2 dstport 4789 nolearning
link set servers up master red
address add 172.32.0.2/24 dev uplink
address add 198.51.100.1/24 dev servers
address add 2001:db8:100::1/64 dev servers
route add 172.31.0.0/24 via 172.32.0.1
END
ip -n server -batch - << END
address add 198.51.100.10/24 dev eth0
address add 2001:db8:100::10/64 dev eth0
route add default via 198.51.100.1
route add ::/0 via 2001:db8:100::1
END
"""
LEAF = """
vrf red
 vni 70000
exit-vrf
vrf blue
 vni 200
exit-vrf
router bgp 65001
 bgp router-id 172.32.0.2
 no bgp ebgp-requires-policy
 no bgp default ipv4-unicast
 neighbor 172.31.0.20 remote-as 65002
 neighbor 172.31.0.20 ebgp-multihop 5
 neighbor 172.31.0.20 passive
 address-family l2vpn evpn
  neighbor 172.31.0.20 activate
  advertise-all-vni
 exit-address-family
exit
""" + "".join(
    f"""
router bgp 65001 vrf {vrf}
 bgp router-id 172.32.0.2
 address-family ipv4 unicast
  redistribute connected
 exit-address-family
 address-family ipv6 unicast
  redistribute connected
 exit-address-family
 address-family l2vpn evpn
  route-target both {target}
  advertise ipv4 unicast
  advertise ipv6 unicast
 exit-address-family
exit
"""
    for vrf, target in (("red", "65000:100"), ("blue", "4200000000:7"))
)
SERVER = ("198.51.100.10", "2001:db8:100::10")
ROUTED, SELECTED = ("10.70.0.10", "fd00:70::10"), ("10.70.0.200", "fd00:70::200")
OWN = ("10.71.0.2", "fd00:71::2")
CIDRS = ("10.70.0.0/25", "fd00:70::/120")
EVPN = Evpn(vni=70000, route_targets=("65000:100", "192.0.2.1:5"), endpoint="172.31.0.20")
BGP = Bgp(
    local_as=65002,
    neighbour_as=65001,
    neighbours=("172.32.0.2",),
    router_id="172.31.0.20",
    prefixes=(*CIDRS, f"{OWN[0]}/32", f"{OWN[1]}/128"),
    multihop=True,
    evpn=EVPN,
)
PLAN = Plan(
    internal=Side(addresses=OWN, cidrs=("10.71.0.0/24", "fd00:71::/64"), gateways=("10.71.0.1", "fd00:71::1")),
    external=Side(addresses=("172.31.0.20",), cidrs=("172.31.0.0/24",), gateways=("172.31.0.1",)),
    routed=CIDRS,
    router_mac="02:00:00:00:00:01",
    bgp=BGP,
)
ROUTES = "for name in gateway leaf; do ip -n $name route show table all; done"
# What the gateway's container has: its own directories for FRR, and only the capabilities of the pod template.
CONTAINER = (
    "mount -t tmpfs none /run; mount -t tmpfs none /var/lib; exec setpriv --bounding-set=-all,+net_admin,+net_raw,"
    '+chown,+dac_override,+kill,+net_bind_service,+setgid,+setuid,+sys_admin "$@"'
)


def run(command: str, *, check: bool = True) -> str:
    done = subprocess.run(["sh", "-ec", command], check=check, text=True, stdout=subprocess.PIPE)
    return done.stdout


def until(what: str, check: Callable[[], object]) -> None:
    deadline = time.monotonic() + 90
    while not check():
        assert time.monotonic() < deadline, f"{what}\n{run(ROUTES)}"
        time.sleep(1)
    print(what, flush=True)


def rule_priorities() -> set[int]:
    lines = run("ip -n gateway rule; ip -n gateway -6 rule").splitlines()
    return {int(line.partition(":")[0]) for line in lines}


def opened(place: str, host: str) -> socket.socket:
    with netns.entered(f"/run/netns/{place}"):
        made = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    made.settimeout(5)
    return made


def seen(client: str, source: str, server: str, host: str) -> str:
    """Echo 20 kB over TCP. Return the client's address at the server, or "" after an error."""
    with opened(server, host) as listening, opened(client, source) as connection:
        listening.bind((host, 0))
        listening.listen()
        connection.bind((source, 0))
        try:
            connection.connect(listening.getsockname())
            accepted, (address, *_) = listening.accept()
            with accepted:
                accepted.settimeout(5)
                for sender, receiver in ((connection, accepted), (accepted, connection)):
                    sender.sendall(bytes(20_000))
                    left = 20_000
                    while left:
                        left -= len(receiver.recv(left))
        except OSError:
            return ""
    return address


def ready() -> bool:
    with opened("gateway", "127.0.0.1") as probe:
        return probe.connect_ex(("127.0.0.1", READY_PORT)) == 0


def publish(plan: Plan) -> None:
    PLAN_FILE.with_suffix(".new").write_text(encode(plan))
    PLAN_FILE.with_suffix(".new").rename(PLAN_FILE)


def serve() -> subprocess.Popen[bytes]:
    return subprocess.Popen(["ip", "netns", "exec", "gateway", "sh", "-ec", CONTAINER, "sh", *ROLE])


def learned(vrf: str) -> set[str]:
    """Return the prefixes that the leaf's kernel routes to the gateway's VTEP."""
    lines = run(f"for family in 4 6; do ip -n leaf -$family route show vrf {vrf} proto bgp; done").splitlines()
    return {line.split()[0] for line in lines if "172.31.0.20" in line}


PLAN_FILE = Path("/tmp/evpn-plan.json")
ROLE = (str(Path(sys.executable).with_name("ovnbridge")), "--role=egress-gateway", f"--plan-file={PLAN_FILE}")
run(SETUP)
publish(PLAN)
subprocess.run(["ip", "netns", "exec", "gateway", *ROLE, "--prepare=true"], check=True)
gateway = serve()
run("install -d -o frr -g frr /run/frr")
Path("/run/frr/leaf.conf").write_text(LEAF)
for daemon in ("mgmtd", "zebra", "bgpd"):
    if os.path.exists(f"/usr/lib/frr/{daemon}"):
        run(f"ip netns exec leaf /usr/lib/frr/{daemon} -d -P 0 > /dev/null")
assert not ready()
run("vtysh -f /run/frr/leaf.conf")
until("the pod is ready", ready)
until("the peer has the prefixes", lambda: learned("red") == {*CIDRS, *OWN})
assert learned("blue") == set()

# The clients' and the server's MTU exceed the pod's, so the echo also needs ICMP errors into the VPN.
for routed, selected, own, server in zip(ROUTED, SELECTED, OWN, SERVER, strict=True):
    until(f"{routed} arrives with its address", lambda r=routed, s=server: seen("client", r, "server", s) == r)
    assert seen("server", server, "client", routed) == server
    assert seen("client", selected, "server", server) == own

# A sender in the VPC learns the tunnel's MTU, if that is the smaller one.
run("ip -n gateway link set br-vpn mtu 1300")
for selected, server in zip(SELECTED, SERVER, strict=True):
    answer = run(f"ip netns exec client ping -c1 -W5 -Mdo -s1300 -I {selected} {server}", check=False)
    assert "mtu=1300" in answer.replace(" ", ""), answer

# The external network and the VPN are separate, although the spine has a route to the clients.
assert seen("client", ROUTED[0], "spine", "172.31.0.1") == ""
assert seen("spine", "172.31.0.1", "client", ROUTED[0]) == ""
assert seen("server", SERVER[0], "gateway", OWN[0]) == ""

# A restarted container and a changed list of sources keep the links.
index = run("ip netns exec gateway cat /sys/class/net/vxlan-vpn/ifindex")
gateway.terminate()
gateway.wait()
until("a stopped pod withdraws its prefixes", lambda: not learned("red"))
gateway = serve()
until("the restarted pod forwards", lambda: seen("client", ROUTED[1], "server", SERVER[1]) == ROUTED[1])
publish(replace(PLAN, routed=CIDRS[:1], bgp=replace(BGP, prefixes=(CIDRS[0], *BGP.prefixes[2:]))))
until("a removed source is withdrawn", lambda: learned("red") == {CIDRS[0], *OWN})
assert run("ip netns exec gateway cat /sys/class/net/vxlan-vpn/ifindex") == index

# The server moves to the other VPN, and the gateway follows an edit of its EvpnConf.
run("ip -n leaf link set servers master blue; ip -n leaf address replace 2001:db8:100::1/64 dev servers")
publish(replace(PLAN, bgp=replace(BGP, evpn=replace(EVPN, vni=200, route_targets=("4200000000:7",)))))
until("the prefixes move to the other VPN", lambda: (learned("red"), learned("blue")) == (set(), {*CIDRS, *OWN}))
until("the other VPN carries packets", lambda: seen("client", ROUTED[0], "server", SERVER[0]) == ROUTED[0])

assert rule_priorities().issuperset(VPN_RULES)
publish(replace(PLAN, bgp=None))
until("without EVPN, packets leave untunnelled", lambda: seen("client", ROUTED[0], "spine", "172.31.0.1") == ROUTED[0])
until("the links go", lambda: "vpn" not in run("ip -n gateway link"))
until("the VPN's rules go", lambda: rule_priorities().isdisjoint(VPN_RULES))
gateway.terminate()
gateway.wait()
print("as it should be")
