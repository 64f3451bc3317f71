"""Who the members of OVN's databases are, asked while a machine starts."""

from __future__ import annotations

from typing import Any

import pytest

from ovnbridge.kube import blocking
from ovnbridge.ovn import members, supervise
from ovnbridge.ovn.tools import ToolError


def test_a_member_waits_until_the_api_server_knows_it(monkeypatch: pytest.MonkeyPatch) -> None:
    def node(address: str) -> dict[str, Any]:
        return {"status": {"addresses": [{"type": "InternalIP", "address": address}]}}

    answers: list[Any] = [
        ToolError("connection refused"),  # kube-proxy starts at the same time
        {"items": []},  # the label has just been set, and the API server answers from its cache
        {"items": [node("192.0.2.2")]},
        {"items": [node("192.0.2.2"), node("192.0.2.1")]},
    ]

    def get(path: str) -> Any:
        answer = answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer

    monkeypatch.delenv("NODE_IPS", raising=False)
    monkeypatch.delenv("OVN_DB_IPS", raising=False)
    monkeypatch.setenv("OVN_DB_NODES", "node-role.kubernetes.io/control-plane=")
    monkeypatch.setattr(blocking, "request", get)
    monkeypatch.setattr(supervise.time, "sleep", lambda seconds: None)
    assert members.members_at_start("192.0.2.1") == ("192.0.2.1", "192.0.2.2")
    assert not answers
    answers.append(ToolError("connection refused"))
    with pytest.raises(ToolError, match="refused"):
        members.members_at_start(seconds=-1)


@pytest.mark.parametrize(
    ("types", "expected"), [(("ExternalIP", "InternalIP"), "192.0.2.1"), (("Hostname", "ExternalIP"), "192.0.2.1")]
)
def test_internal_ip_is_preferred_to_external_ip(types: tuple[str, ...], expected: str) -> None:
    addresses = [{"type": kind, "address": f"192.0.2.{number}"} for number, kind in enumerate(types)]
    assert members.address({"status": {"addresses": addresses}}) == expected
