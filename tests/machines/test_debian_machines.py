"""The README's installation on two whole Debian machines, and what then happens to such machines.

The tests are the steps of one story, in the order of this file. `GUESTS=qemu` boots Debian's own kernels.
"""

from __future__ import annotations

import asyncio
import json
import re
import sys

import pytest
import pytest_asyncio
from debian_machines import EMULATED, PATIENCE, WAIT_SECONDS, booted
from ovnbridge_lab.guests.site import GATEWAY, LEASE_SECONDS, OUTSIDE, WEB_PORT

from tests.install.install_harness import IMAGE, ROOT
from tests.support.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.slow, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(3600)]

ON_DELETE = {"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": None}}}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def machines():
    async with booted() as running:
        yield running


def install_section():
    section = (ROOT / "README.md").read_text().partition("## Install\n")[2].partition("\n## ")[0]
    return re.findall(r"^    (\S.*)$", section, re.MULTILINE)


async def test_the_readme_installs_word_for_word(machines):
    build, *commands = install_section()
    assert build.startswith("make image")  # The part has run it, because the site reaches no registry.
    output = ""
    for command in commands:
        if command.endswith("# on each node"):
            archive = IMAGE.relative_to(ROOT)
            script = f"mkdir -p {archive.parent}; cat > {archive}; {command}"
            await asyncio.gather(*(guest.run(script, stdin=IMAGE, timeout=PATIENCE) for guest in machines.guests))
        else:
            output = await machines.site.run(command, cwd=ROOT)
    assert "\nthe network works: " in output


async def test_pods_start_with_the_packaged_containerd(machines):
    for guest in machines.guests:
        assert await guest.run("dpkg --verify containerd") == ""
        assert "/usr/lib/cni" in await guest.run("grep bin_dir /etc/containerd/config.toml")
    await machines.start_workloads()


async def test_traffic(machines):
    await machines.traffic_flows()
    b = await machines.address("b")
    assert (await machines.kubectl("exec a -- cat /sys/class/net/eth0/mtu")).strip() == "1400"
    await machines.kubectl(f"exec a -- ping -c 1 -w 20 -s 20000 {b}")
    await machines.expect("a", "b.default.svc.cluster.local", "b")
    for target in (
        f"{machines.node1.address}:30080",
        f"{machines.node2.address}:30080",
        f"{machines.node2.address}:8088",
    ):
        assert (await machines.site.run(f"curl -sS --retry 5 -m 10 {target}")).strip() == "b"
    for guest in machines.guests:
        assert (await guest.run("curl -sS -m 10 10.96.0.80")).strip() == "b"


async def test_a_policy_and_the_tenants_boundary(machines):
    await machines.expect("-n store t", "t.store.svc.cluster.local", "t")
    await machines.kubectl("-n store exec t -- nc -w 5 10.96.0.1 443")
    await machines.expect("b", f"{await machines.address('guarded')}:8080", "guarded")
    closed = (
        f"{await machines.address('b')}:8080",
        "10.96.0.80",
        f"{machines.node1.address}:30080",
        f"{GATEWAY}:{WEB_PORT}",
    )
    attempts = [machines.fetched("-n store t", target) for target in closed]
    attempts.append(machines.fetched("a", f"{await machines.address('guarded')}:8080"))
    assert await asyncio.gather(*attempts) == [""] * 5


async def test_the_commands(machines):
    await machines.ko("doctor")
    assert "Open vSwitch on node1" in await machines.ko(f"trace default/a {await machines.address('b')} tcp 8080")
    capture = asyncio.create_task(machines.ko("tcpdump default/b -c 1 -nn tcp port 8080"))
    while not capture.done():
        await machines.fetched("a", "10.96.0.80")
    assert ".8080" in await capture
    await machines.ko(f"sysdump '{machines.site.directory}/dump.tar.gz'")
    agent = "-n kube-system exec ds/kube-ovn-cni --"
    assert "listening on" in await machines.kubectl(f"{agent} sh -c 'timeout 5 tcpdump -nn -i lo -c 1 2>&1; true'")


async def upgrade_with(machines, setting):
    values = f"-f build/image/values.yaml --set {setting}"
    await machines.site.run(f"helm upgrade ovnbridge charts/ovnbridge -n kube-system {values}", cwd=ROOT)
    await machines.ko(f"wait {WAIT_SECONDS}")


async def test_verify_names_a_nic_that_loses_offloaded_packets(machines):
    """Only a packet that is still to be segmented is longer than the MTU.

    With `auto`, the agent's next test of the tunnel would turn the offload off, perhaps before `verify` sends.
    """
    await upgrade_with(machines, "ovnbridge.tunnelOffload=on")
    drops = "type filter hook postrouting priority 0; udp dport 6081 meta length > 1500 drop"
    await machines.node2.run(f"nft 'table inet fault {{ chain nic {{ {drops}; }}; }}'")
    output = await machines.site.run(f"'{sys.executable}' -m ovnbridge verify -o json 2> /dev/null || true")
    await machines.node2.run("nft delete table inet fault")
    failed = [test for test in json.loads(output)["tests"] if test["result"] == "failed"]
    named = {(test["group"], "tunnelOffload to off" in test["remedy"]) for test in failed}
    assert named == {("bulk stream", True)}, output


async def test_the_hosts_programs_restart(machines):
    rules = await machines.node2.run("ip rule")
    await machines.node1.run("systemctl restart systemd-networkd containerd")
    await machines.node2.run("systemctl restart NetworkManager containerd; firewall-cmd --reload")
    await machines.traffic_flows()
    assert await machines.node2.run("ip rule") == rules


async def test_an_upgrade(machines):
    switches = "-n kube-system get pod -l app=ovs -o name"
    before = await machines.kubectl(switches)
    await upgrade_with(machines, "ovnbridge.connectionChecks=true")
    agents = (await machines.get("-n kube-system pod -l app=kube-ovn-cni"))["items"]
    assert all("--enable-verbose-conn-check" in pod["spec"]["containers"][0]["args"] for pod in agents)
    assert await machines.kubectl(switches) == before
    await machines.traffic_flows()


async def test_a_second_nic_keeps_its_subnet_in_a_provider_bridge_behind_a_reflecting_switch(machines):
    node2 = machines.node2
    await machines.site.run("for port in /sys/class/net/lan1/brif/*; do echo 1 > $port/hairpin_mode; done")
    await machines.apply("ProviderNetwork", "storage", defaultInterface=node2.nics[1])
    await machines.apply("Vlan", "untagged", provider="storage", id=0)
    plant = {"cidrBlock": "172.31.0.0/24", "gateway": "172.31.0.1", "excludeIps": ["172.31.0.1..172.31.0.127"]}
    await machines.apply("Subnet", "plant", vlan="untagged", **plant)
    await machines.has_provider_network("storage")
    assert await node2.run(f"curl -sS -m 10 172.31.0.1:{WEB_PORT}") == "172.31.0.12"
    image = (await machines.get("pod a"))["spec"]["containers"][0]["image"]
    options = (
        "--annotations=ovn.kubernetes.io/logical_switch=plant --annotations=ovn.kubernetes.io/ip_address=172.31.0.200"
    )
    await machines.kubectl(f"-n kube-system run u --image={image} {options} -- sleep 9999")
    await machines.expect("-n kube-system u", f"172.31.0.1:{WEB_PORT}", "172.31.0.200")
    await machines.kubectl("-n kube-system delete pod u --grace-period=1")


async def test_the_nodes_own_nics_move_to_a_provider_bridge(machines):
    await machines.apply("ProviderNetwork", "own", defaultInterface=machines.node1.nics[0])
    await machines.has_provider_network("own")
    for guest in machines.guests:
        assert " dev br-own " in await guest.run(f"ip route get {OUTSIDE}")
    await machines.traffic_flows()

    async def both_have_warned():
        events = (await machines.get("events --field-selector reason=DynamicAddressMoved"))["items"]
        return {event["involvedObject"]["name"] for event in events} == {"node1", "node2"}

    await until(both_have_warned, "the event of each node", PATIENCE)


async def test_a_node_needs_no_cached_flow_while_open_vswitch_is_away(machines):
    node2 = machines.node2
    elsewhere = json.dumps({"spec": {"template": {"spec": {"nodeSelector": {"kubernetes.io/hostname": "node1"}}}}})
    await machines.kubectl(f"-n kube-system patch ds ovs-ovn -p '{json.dumps(ON_DELETE)}'")
    await machines.kubectl(f"-n kube-system patch ds ovs-ovn -p '{elsewhere}'")
    await machines.answers(node2, "! pgrep -x ovs-vswitchd")
    await machines.site.run("ip neighbour flush all; ip address add 192.168.77.99/24 dev lan0")
    await machines.answers(node2, "ip neighbour flush all")
    assert await node2.run(f"curl -sS -m 10 192.168.77.99:{WEB_PORT}") == node2.address
    await machines.kubectl("-n kube-system rollout undo ds ovs-ovn")
    await machines.ko(f"wait {WAIT_SECONDS}")
    await machines.traffic_flows()


async def test_the_hosts_own_leases_expire(machines):
    """The host's client gets no reply on a NIC in a bridge. The agent's renewals keep the address."""
    leases = machines.site.directory / "leases"
    first = leases.read_text()
    await asyncio.sleep(LEASE_SECONDS * (5 if EMULATED else 1.1))
    for guest in machines.guests:
        assert f" {guest.address} " in leases.read_text()
        assert f" dev br-own src {guest.address} " in await guest.run(f"ip route get {OUTSIDE}")
    assert leases.read_text() != first
    await machines.traffic_flows()


async def test_a_reboot_and_a_power_cut_with_the_only_nic_in_a_bridge(machines):
    addresses = [await machines.address(pod) for pod in ("a", "b")]
    await machines.node1.run("sync")
    await machines.node1.power_off()
    machines.node1.power_on()
    await machines.node2.reboot()
    for guest in machines.guests:
        await machines.answers(guest, f"ip route get {OUTSIDE} | grep ' dev br-own '")
    await machines.traffic_flows()
    assert [await machines.address(pod) for pod in ("a", "b")] == addresses


async def test_uninstall_leaves_the_machines_as_they_were(machines):
    await machines.kubectl("delete pod -A -l test=machines")
    await machines.kubectl("-n kube-system delete deployment coredns --cascade=foreground")
    await machines.site.run(f"'{sys.executable}' -m ovnbridge uninstall --yes")
    for guest in machines.guests:
        assert await machines.host_state(guest) == machines.state_before[guest.name]
    for node in (await machines.get("nodes"))["items"]:
        assert "ovn" not in json.dumps([node["metadata"]["annotations"], node["metadata"]["labels"]])
        assert not any(condition["type"].startswith("Network") for condition in node["status"]["conditions"])
