"""Which conntrack entries of UDP senders are deleted. The rule is kube-proxy's (`pkg/proxy/conntrack/cleanup.go`)."""

from __future__ import annotations

import pytest

from ovnbridge.model.service import Backend
from ovnbridge.node.dataplane import conntrack
from ovnbridge.node.dataplane.conntrack import stale

BACKENDS = {("10.96.0.10", 53): {"10.16.0.5:5353"}, ("0.0.0.0", 30053): {"10.16.0.5:5353"}, ("fd96::a", 53): set()}


def kernel(target: str, port: int, source: str, number: int) -> str:
    """A line of `conntrack -L`."""
    return (
        f"udp      17 29 src=192.0.2.1 dst={target} sport=40000 dport={port} [UNREPLIED] "
        f"src={source} dst=192.0.2.1 sport={number} dport=40000 mark=0 use=1"
    )


def userspace(target: str, port: int, source: str, number: int) -> str:
    """A line of `ovs-appctl dpctl/dump-conntrack`."""
    return (
        f"udp,orig=(src=192.0.2.1,dst={target},sport=40000,dport={port}),"
        f"reply=(src={source},dst=192.0.2.1,sport={number},dport=40000),zone=7"
    )


@pytest.mark.parametrize("line", [kernel, userspace])
@pytest.mark.parametrize(
    ("entry", "always", "after_a_new_backend"),
    [
        pytest.param(("10.96.0.10", 53, "10.16.0.5", 5353), False, False, id="serving"),
        pytest.param(("10.96.0.10", 53, "10.16.0.6", 5353), True, True, id="gone"),
        pytest.param(("10.96.0.10", 53, "10.16.0.5", 53), True, True, id="former target port"),
        pytest.param(("fd96::a", 53, "fd16::6", 5353), True, True, id="IPv6"),
        pytest.param(("10.96.0.10", 53, "10.96.0.10", 53), False, True, id="untranslated"),
        pytest.param(("172.30.0.101", 30053, "10.16.0.6", 5353), True, True, id="node port"),
        pytest.param(("172.30.0.101", 30053, "172.30.0.101", 30053), False, True, id="untranslated node port"),
        pytest.param(("10.96.0.11", 53, "10.16.0.6", 5353), False, False, id="Service without endpoints"),
    ],
)
def test_stale_entries(line, entry, always: bool, after_a_new_backend: bool) -> None:
    assert bool([*stale(line(*entry), BACKENDS, ())]) == always
    assert bool([*stale(line(*entry), BACKENDS, BACKENDS)]) == after_a_new_backend


@pytest.mark.parametrize(
    ("service", "backend", "family", "field"),
    [("10.96.0.10", "10.16.0.6", "ipv4", "ct_nw"), ("fd96::a", "fd16::6", "ipv6", "ct_ipv6")],
)
async def test_an_entry_is_deleted_by_the_services_port_and_the_target_port(
    monkeypatch, service, backend, family, field
):
    """The options are those of conntrack(8), and the tuples those of ovs-vswitchd(8)."""
    commands = []

    async def run(*words):
        commands.append(" ".join(words))

    monkeypatch.setattr(conntrack, "_run", run)
    monkeypatch.setattr(conntrack, "appctl", run)
    await conntrack.delete_entries("udp", (service, 53), Backend(backend, 5353), userspace=True)
    assert commands == [
        f"conntrack -D -p udp -f {family} --orig-dst {service} --orig-port-dst 53"
        f" --reply-src {backend} --reply-port-src 5353",
        f"dpctl/flush-conntrack {field}_dst={service},ct_nw_proto=17,ct_tp_dst=53"
        f" {field}_src={backend},ct_nw_proto=17,ct_tp_src=5353",
    ]
