"""The pinger: each kind of probe once as a job, with its exit status; a thousand nodes at a time."""

from __future__ import annotations

import subprocess
import sys

import pytest

from ovnbridge.kube.connection import ApiError
from ovnbridge.observe.metrics import Metrics
from ovnbridge.probe.rounds import Here, Plan, Prober
from tests.support.labs import chart_lab
from tests.support.waiting import until

POD = """
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: default}
spec: {containers: [{name: web, image: web, ports: [{containerPort: 80}]}]}
"""
THOUSAND = """
import asyncio, resource
from ovnbridge.observe.metrics import Metrics
from ovnbridge.probe.rounds import Here, Plan, Prober
from ovnbridge.probe.targets import Target

resource.setrlimit(resource.RLIMIT_NOFILE, (100, 100))
nodes = tuple(Target(address=f"127.0.{n // 250}.{n % 250 + 1}", node=f"node{n}") for n in range(1000))

async def main():
    metrics = Metrics()
    prober = Prober(Here(node="here"), metrics, lambda: asyncio.sleep(0))
    print(await prober.round(Plan(nodes=nodes)), metrics.page()[0].count(b"pinger_node_ping_count_total{"))

asyncio.run(main())
"""
EQUAL_IDENTIFIERS = """
import asyncio, os, sys
from ovnbridge.probe.echo import echoes

os.urandom = bytes

async def main():
    print([result.lost for result in await asyncio.gather(*(echoes(host, count=1) for host in sys.argv[1:]))])

asyncio.run(main())
"""


@pytest.mark.root
@pytest.mark.parametrize(("silent", "answering"), [("192.0.2.1", "127.0.0.1"), ("2001:db8::1", "::1")])
def test_the_reply_of_another_target_does_not_count(silent, answering):
    """A new network namespace allows only raw ICMP sockets."""
    script = f"""
        ip link add near type veth peer far
        for link in lo near far; do ip link set $link up; done
        ip address add 192.0.2.2/24 dev near
        ip address add 2001:db8::2/64 dev near nodad
        "$@" {silent} {answering}
    """
    command = ["unshare", "--net", "sh", "-ec", script, "sh", sys.executable, "-c", EQUAL_IDENTIFIERS]
    assert subprocess.check_output(command, text=True) == "[1, 0]\n"


@pytest.mark.root
def test_a_thousand_nodes_are_asked_a_few_at_a_time() -> None:
    """With a hundred files at most."""
    done = subprocess.run([sys.executable, "-c", THOUSAND], capture_output=True, text=True)
    assert done.stdout == "[] 1000\n", done.stderr[-2000:]


@pytest.mark.parametrize("status", [0, 401, 429, 503], ids=["refused", "unauthorized", "throttled", "unavailable"])
async def test_every_failure_of_the_api_server_is_reported(status) -> None:
    async def ask():
        raise ApiError(status, "Failure", "no version")

    metrics = Metrics()
    assert await Prober(Here(node="here"), metrics, ask).round(Plan()) == ["the API server does not answer"]
    assert b'pinger_apiserver_unhealthy{nodeName="here"} 1' in metrics.page()[0]


@pytest.mark.slow
async def test_a_job_names_what_fails_and_ends_with_its_status() -> None:
    async with chart_lab(nodes=2) as lab:
        await lab.apply(POD)
        (pod,) = await lab.wait_pods("default")
        web, router, nobody = pod["status"]["podIP"], "172.30.0.1", "172.30.0.99"

        async def job(*flags: str) -> tuple[int, list[str]]:
            command = (
                "env", "NODE_NAME=node1", "HOST_IP=172.30.0.101", "POD_IP=172.30.0.101",
                sys.executable, "-m", "ovnbridge", "--role=pinger", "--mode=job", "--exit-code=7", "-v=-2",
                f"--kubeconfig={lab.remote.paths.nodes_kubeconfig}",
                "--service.ovncontroller.file.pid.path=/run/openvswitch/ovn-controller.pid", "--internal-dns=localhost",
            )  # fmt: skip
            done = await lab.node_exec("node1", *command, *flags, check=False, timeout=60)
            return done.returncode, done.stdout.splitlines()

        good = ("--external-dns=localhost", f"--external-address={router}", f"--target-ip-ports=tcp-{web}-80")

        async def well() -> bool:
            """The pod's server may still be starting."""
            return await job(*good) == (0, ["all is well"])

        await until(well, timeout=60)
        status, output = await job(
            "--internal-dns=nobody.invalid", "--external-dns=nowhere.invalid", f"--external-address={nobody}",
            f"--target-ip-ports=tcp-{web}-81,udp-{nobody}-53",
        )  # fmt: skip
        assert (status, output) == (
            7,
            [
                "FAILED the name nobody.invalid does not answer",
                "FAILED the name nowhere.invalid does not answer",
                f"FAILED external address {nobody} answered 0 of 3 pings",
                f"FAILED tcp {web} 81 does not answer",
                f"FAILED udp {nobody} 53 does not answer",
                "5 problems",
            ],
        )
        # A node that is cut off, a daemon that hangs, a port that OVN does not know.
        await lab.node_exec("node2", "ip", "link", "set", "eth0", "down")
        await lab.component("ovn-controller-node1").stop()
        await lab.vsctl(
            "node1",
            "--no-wait",
            "add-port",
            "br-int",
            "lost",
            "--",
            "set",
            "Interface",
            "lost",
            "external_ids:iface-id=lost",
        )
        status, output = await job()
        assert (status, output) == (
            7,
            [
                "FAILED ovn-controller does not answer",
                "FAILED ports without a binding in OVN: lost",
                "FAILED node node2 (172.30.0.102) answered 0 of 3 pings",
                "3 problems",
            ],
        )
