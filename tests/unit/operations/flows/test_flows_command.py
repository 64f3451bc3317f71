"""`ovnbridge flows` on a sysdump's flows, and its requests to an agent through the API server."""

from __future__ import annotations

import json
from dataclasses import replace

import msgspec
import pytest

from ovnbridge.cli import main
from ovnbridge.kube.connection import ApiError
from ovnbridge.model.flows.flow import Endpoint, Policy
from ovnbridge.model.flows.wire import Answer, Request
from ovnbridge.operations.flows.agents import Agent, Agents, NoAnswer
from ovnbridge.operations.flows.flow import FlowPage, NodeRecords
from ovnbridge.operations.sources.archive import FLOWS
from tests.support.scenarios.flows import START, flow, pod_end

WEB, DB, DNS = (
    pod_end("store/web", "10.0.0.1"),
    pod_end("store/db", "10.0.0.2", 5432),
    pod_end("sys/dns", "10.0.0.3", 53),
)
LOCK = Policy(kind="NetworkPolicy", namespace="store", name="lock")
RECORDED = (
    flow(WEB, DB, "dropped", packets=1, policies=(LOCK,)),
    flow(WEB, replace(DNS, services=("sys/kube-dns",)), packets=2, second=10, protocol="udp", direction="egress"),
    flow(replace(DNS, address="fd00::3"), replace(DB, address="fd00::2"), vpc="red", packets=3, second=20),
    flow(Endpoint(address="192.168.0.1"), DB, packets=4, second=30, traffic="probe"),
)
RECORDING = NodeRecords(node="node1", state="recording", since=START)


@pytest.fixture
def flows(tmp_path, capsys):
    def run(options, nodes=(RECORDING,)):
        (tmp_path / FLOWS).write_bytes(msgspec.json.encode(FlowPage(flows=RECORDED, cursor=3, nodes=nodes)))
        status = main(["flows", "--from-dir", str(tmp_path), "--output", "json", *options.split()])
        output = capsys.readouterr()
        return status, [json.loads(line).get("packets") for line in output.out.splitlines() if status == 0], output

    return run


@pytest.mark.parametrize(
    ("options", "selected"),
    [
        ("", [1, 2, 3]),
        ("-n sys", [2, 3]),
        ("--pod db", [1, 3]),
        ("--pod store/web -n store", [1, 2]),
        ("--pod sys/web", []),
        ("--vpc red", [3]),
        ("--verdict dropped", [1]),
        ("--port 53", [2]),
        ("--last 2", [2, 3]),
        ("--address 10.0.0.3", [2]),
        ("--address 10.0.0.2/31", [1, 2]),
        ("--address FD00::/64", [3]),
        ("--policy lock", [1]),
        ("--policy sys/lock", []),
        ("--service sys/kube-dns", [2]),
        ("--protocol 17", [2]),
        ("--family 6", [3]),
        ("--direction egress", [2]),
        ("--node node1", [1, 2, 3]),
        ("--since 2026-01-01T09:02:24 --until 2026-01-01T10:02:30+01:00", [2]),
        ("--since 1d", []),
        ("--traffic probe", [4]),
        ("--traffic all", [1, 2, 3, 4]),
    ],
)
def test_options_select_flows(flows, options, selected):
    status, printed, output = flows(f"--traffic application {options}")
    assert (status, printed) == (0, selected)
    assert ("no flow matches" in output.err) == (not selected)
    assert "the records of node1 cover the time from 2026-01-01 09:02:14 UTC" in output.err


def test_json_has_probes_as_in_0_2_0_and_text_hides_them(flows, tmp_path, capsys):
    assert flows("")[1] == [1, 2, 3, 4]
    assert main(["flows", "--from-dir", str(tmp_path)]) == 0
    assert len(capsys.readouterr().out.splitlines()) == 3


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ("--pod a/b/c", "give NAME or NAMESPACE/NAME"),
        ("--pod a/", "give NAME or NAMESPACE/NAME"),
        ("--pod a/b -n c", "is not in --namespace c"),
        ("--follow", "needs a running cluster"),
        ("--port http", "--port http: give a number from 1 to 65535"),
        ("--address 10.0.0", "give an address or a CIDR"),
        ("--protocol quic", "give tcp, udp, sctp, icmp"),
        ("--family 5", "give 4 or 6"),
        ("--since yesterday", "give an age such as 15m"),
        ("--since 999999d", "give an age such as 15m"),
        ("--since 1h --until 2h", "is later than --until"),
        ("--node node9", "there are no records of a node of this name"),
        ("--flows a.jsonl", "both name flows"),
    ],
)
def test_contradictory_options_are_rejected(flows, options, words):
    status, _, output = flows(options)
    assert status == 1
    assert words in output.out + output.err


def test_the_command_fails_only_if_no_node_records(flows):
    silent = NodeRecords(node="node2", state="unreachable", reason="No answer.")
    for nodes, expected in (((RECORDING, silent), 0), ((silent,), 1)):
        status, _, output = flows("", nodes)
        assert status == expected
        assert "No answer." in output.out + output.err


EMPTY = Answer(run="r", serial=0, changes=0, records=[], holders=[], since=0, lost=0, omitted=0, overwritten=0, gaps=[])


class ApiServer:
    """Issues tokens and proxies to an agent. A path that contains a key of `errors` fails."""

    def __init__(self, **errors):
        self.errors = errors
        self.requests = []

    async def request(self, method, path, *, body=None, timeout):
        self.requests.append((method, path, body and json.loads(body)))
        for part, (status, message) in self.errors.items():
            if path.endswith(part) or f"/{part}:" in path:
                raise ApiError(status, "", message)
        return b'{"status": {"token": "short-lived"}}' if path.endswith("token") else msgspec.json.encode(EMPTY)


async def ask_twice(server, agent=Agent("n1", "", 10665, "cni-a")):  # noqa: B008
    agents = Agents(server, "ovn", direct=False)
    try:
        return [await agents.ask(agent, Request()) for _ in range(2)]
    finally:
        await agents.close()


@pytest.mark.parametrize(("errors", "scheme"), [({}, "http"), ({"http": (400, "needs TLS")}, "https")])
async def test_an_agent_gets_only_a_token_of_its_audience(errors, scheme):
    server = ApiServer(**errors)
    assert await ask_twice(server) == [EMPTY, EMPTY]
    (_, path, token_request), *others = server.requests
    assert path == "/api/v1/namespaces/ovn/serviceaccounts/kube-ovn-flows/token"
    assert token_request["spec"] == {"audiences": ["flows.ovnbridge.io"], "expirationSeconds": 600}
    posted = [(path, body["token"]) for method, path, body in others if method == "POST"]
    assert posted == [(f"/api/v1/namespaces/ovn/pods/{scheme}:cni-a:10665/proxy/flows", "short-lived")] * 2


@pytest.mark.parametrize(
    ("errors", "state", "words"),
    [
        ({"token": (403, "no")}, "forbidden", "Bind the Role kube-ovn-flows"),
        ({"token": (404, "no")}, "forbidden", "There is no service account ovn/kube-ovn-flows"),
        ({"token": (0, "refused")}, "unreachable", "The Kubernetes API server does not answer"),
        ({"livez": (0, "refused"), "version": (0, "refused")}, "unreachable", "The Kubernetes API server does not"),
        ({"livez": (0, "timed out")}, "unreachable", "The agent does not answer"),
        ({"token": (500, "no")}, "unreachable", "gives no token"),
        ({"/flows": (401, "no")}, "forbidden", "Access is denied"),
        ({"/flows": (404, "no such action")}, "unreachable", "earlier release"),
        ({"/flows": (404, "no such pod")}, "unreachable", "does not answer: no such pod"),
        ({"livez": (503, "refused")}, "unreachable", "does not answer: refused"),
    ],
)
async def test_a_failure_names_the_fix(errors, state, words):
    with pytest.raises(NoAnswer, match=words) as failure:
        await ask_twice(ApiServer(**errors))
    assert failure.value.state == state
