"""Where copies of packets go: keys of GRE have 32 bits (RFC 2890), sessions of ERSPAN 10 (draft-foschiano-erspan)."""

from __future__ import annotations

import pytest

from ovnbridge.node.compile.mirror import tunnel
from ovnbridge.node.shaping import requests


@pytest.mark.parametrize(
    ("text", "remote", "key"),
    [
        ("gre://192.0.2.9/4294967295", "192.0.2.9", "4294967295"),
        ("erspan://[2001:db8::0009]/1023", "2001:db8::9", "1023"),
        ("gre://192.0.2.9/4294967296", None, None),
        ("erspan://192.0.2.9/1024", None, None),
        ("gre://192.0.2.999/1", None, None),
        ("gre://collector/1", None, None),
        ("vxlan://192.0.2.9/1", None, None),
        ("yes", None, None),
    ],
)
def test_an_annotation_names_a_host_or_is_rejected(text: str, remote: str | None, key: str | None) -> None:
    found = tunnel(text) or {}
    assert (found.get("remote_ip"), found.get("key")) == (remote, key)
    _, problems = requests.values({"ovn.kubernetes.io/mirror": text}, "ovn", {})
    assert bool(problems) == (remote is None)
