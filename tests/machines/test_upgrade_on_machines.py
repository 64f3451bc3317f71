"""An upgrade from the latest release and its rollback, on the kernel datapath of two whole machines.

Pods of the default VPC and of a tenant network ping 20 times a second, and a tenant holds a TCP connection.
`pytest -s` prints the lost pings.
"""

from __future__ import annotations

import asyncio
import json
import re
import sys
import time
from contextlib import asynccontextmanager

import pytest
from debian_machines import PATIENCE, WAIT_SECONDS, booted
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.guests.site import OUTSIDE

from tests.install.install_harness import IMAGE, ROOT
from tests.support.earlier_release import RELEASES
from tests.support.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.slow, pytest.mark.timeout(3600)]

RELEASE = RELEASES["0.5.0"]
PUBLISHED = "registry.example/ovnbridge:0.5.0"
"""The chart keeps no image of Open vSwitch that a new node could not pull."""
OWN_VALUES = "-f tests/machines/release-values.yaml"
SWITCHES = "-n kube-system get pod -l app=ovs -o name"
TENANTS_SERVER, TENANTS_CLIENT, TENANTS_EGRESS = "-n store t", "-n store u", "-n store v"
"""No pod that pings is pinged. Those requests would fill the socket of a busybox that waits for the processor."""
FIVE_LINES_A_SECOND = "sleep 9999 | while ! read -t 0.2; do echo; done"
"""The loop starts no process, because that is slow in User-Mode Linux and node1 also runs the control plane."""


async def install_release(machines):
    earlier = await asyncio.to_thread(RELEASE.image)

    async def import_images(guest):
        for archive in (earlier, IMAGE):
            await guest.run("ctr -n k8s.io images import -", stdin=archive, timeout=PATIENCE)
        await guest.run(f"ctr -n k8s.io images tag {RELEASE.image_name} {PUBLISHED}")

    await asyncio.gather(*map(import_images, machines.guests))
    values = f"{OWN_VALUES} --set ovnbridge.image={PUBLISHED} -f '{earlier.with_name('values.yaml')}'"
    await helm(machines, f"install ovnbridge '{RELEASE.chart}' {values}")


async def helm(machines, words):
    await machines.site.run(f"helm -n kube-system {words}", cwd=ROOT)
    try:
        for workload in (await machines.kubectl("-n kube-system get deployment,daemonset -o name")).split():
            await machines.kubectl(f"-n kube-system rollout status {workload} --timeout={WAIT_SECONDS}s")
    except LabError:
        print(await machines.kubectl("get pods,events -A -o wide"))
        raise


async def add_tenant_pod(machines, name, node="node1"):
    image = (await machines.get("pod a"))["spec"]["containers"][0]["image"]
    placement = json.dumps({"spec": {"nodeName": node, "automountServiceAccountToken": False}})
    await machines.kubectl(f"-n store run {name} --image={image} --overrides='{placement}' -- sleep 9999")
    await machines.expect(f"-n store {name}", "t.store.svc.cluster.local", "t")


async def in_background(machines, pod, script, log):
    await machines.kubectl(f"exec {pod} -- sh -c '({script}) > /tmp/{log} 2>&1 < /dev/null &'")


async def lines(machines, pod, log):
    return (await machines.kubectl(f"exec {pod} -- cat /tmp/{log}")).splitlines()


async def grows(machines, pod, log):
    before = len(await lines(machines, pod, log))

    async def is_longer():
        return len(await lines(machines, pod, log)) > before + 20

    await until(is_longer, f"new answers in {pod}", PATIENCE)


async def lost_pings(machines, pod):
    """Stop a pod's ping. Return the numbers without an answer, and the last that has one."""
    await grows(machines, pod, "ping")
    await machines.kubectl(f"exec {pod} -- killall ping")
    answered = {int(number) for number in re.findall(r"seq=(\d+) ttl", " ".join(await lines(machines, pod, "ping")))}
    return sorted(set(range(max(answered))) - answered), max(answered)


@asynccontextmanager
async def under_traffic(machines, what):
    """The yielded mapping gets each pod's lost pings when the block ends."""
    server = await machines.address(TENANTS_SERVER)
    targets = {"a": await machines.address("b"), TENANTS_CLIENT: server, TENANTS_EGRESS: OUTSIDE}
    switches = await machines.kubectl(SWITCHES)
    for pod, target in targets.items():
        await in_background(machines, pod, f"ping -i 0.05 {target}", "ping")
        await grows(machines, pod, "ping")
    before = {pod: len(await lines(machines, pod, "ping")) for pod in targets}
    started = time.monotonic()
    lost = {}
    yield lost
    print(f"\n{what}: {time.monotonic() - started:.0f} s")
    for pod, target in targets.items():
        lost[pod], sent = await lost_pings(machines, pod)
        print(f"{pod} to {target}: {len(lost[pod])} of {sent} pings lost {lost[pod][:40]}; Helm began at {before[pod]}")
    await grows(machines, TENANTS_CLIENT, "echo")
    assert await machines.kubectl(SWITCHES) == switches
    await machines.traffic_flows()


async def test_an_upgrade_and_its_rollback_lose_no_ping_and_no_connection():
    async with booted() as machines:
        await install_release(machines)
        await machines.start_workloads()
        await machines.traffic_flows()
        await add_tenant_pod(machines, "u")
        await add_tenant_pod(machines, "v", "node2")
        server = await machines.address(TENANTS_SERVER)
        await in_background(machines, TENANTS_SERVER, "nc -l -p 9000 -e cat", "server")
        await in_background(machines, TENANTS_CLIENT, f"{FIVE_LINES_A_SECOND} | nc {server} 9000", "echo")
        ovnbridge = f"'{sys.executable}' -m ovnbridge"
        values = f"{OWN_VALUES} -f build/image/values.yaml"

        assert "will restart" not in await machines.site.run(f"{ovnbridge} upgrade check {values}", cwd=ROOT)
        async with under_traffic(machines, "helm upgrade") as lost_in_upgrade:
            await helm(machines, f"upgrade ovnbridge charts/ovnbridge {values}")
            await machines.ko(f"wait {WAIT_SECONDS}")
            for guest in machines.guests:
                await machines.answers(guest, "nft list ruleset | grep -q '6081.*notrack'")
        assert "\nthe network works: " in await machines.site.run(f"{ovnbridge} verify")

        async with under_traffic(machines, "helm rollback") as lost_in_rollback:
            await helm(machines, "rollback ovnbridge")
        await add_tenant_pod(machines, "returned")
        assert not any((*lost_in_upgrade.values(), *lost_in_rollback.values()))
