"""Which floating addresses a pod announces, with stand-ins for the kernel."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from ovnbridge.gateway.common import floating

OLD, NEW = "198.51.100.7", "198.51.100.8"


@pytest.mark.parametrize(
    ("moved", "silent", "announced"),
    [(False, False, [NEW]), (True, False, [OLD, NEW]), (False, True, []), (True, True, [])],
)
async def test_a_pod_announces_new_addresses_and_after_a_move_all(monkeypatch, moved, silent, announced):
    sent, held = [], []
    link = SimpleNamespace(name="net1", mac="02:00:00:00:00:01", floating={f"{OLD}/24"})
    monkeypatch.setattr(floating, "read", lambda: {"net1": link})
    monkeypatch.setattr(floating, "set_floating", lambda _, addresses: held.append(addresses))
    monkeypatch.setattr(floating.packets, "announce", lambda netns, name, mac, hosts: sent.extend(hosts))
    wanted = {f"{OLD}/24", f"{NEW}/24"}
    await floating.FloatingAddresses("eth0").follow({"net1": wanted}, moved=moved, silent=silent)
    assert (sorted(sent), held) == (announced, [wanted])
