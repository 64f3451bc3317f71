"""Multus with `clusterNetwork` sends DEL without `server_socket` (kube-ovn#5448).

The plug-in runs in a mount namespace whose /run is a directory of the test, so it cannot reach an agent of this host.
"""

from __future__ import annotations

import json
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from shim_harness import ADD, FakeDaemon, Outcome, reply, request, run

pytestmark = pytest.mark.root

DEL = ADD | {"CNI_COMMAND": "DEL"}
# What remains when libcni's `types.NetConf` is encoded again.
STRIPPED = [
    json.dumps({"cniVersion": "0.3.1", "name": "kube-ovn", "type": "kube-ovn", "ipam": {}, "dns": {}}).encode(),
    json.dumps({"cniVersion": "0.3.1", "name": "lan", "type": "macvlan", "ipam": {"type": "kube-ovn"}}).encode(),
]


@pytest.fixture
def private_run() -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as directory:  # the path of a socket has at most 107 bytes
        (Path(directory) / "openvswitch").mkdir()
        yield Path(directory)


async def delete(plugin: Path, private_run: Path, body: bytes) -> Outcome:
    script = f'{shutil.which("mount")} --bind "$0" /run && exec "$1"'
    unshare = Path(shutil.which("unshare") or "unshare")
    return await run(unshare, DEL, body, "--mount", "/bin/sh", "-c", script, str(private_run), str(plugin))


@pytest.mark.parametrize("body", STRIPPED)
async def test_del_goes_to_the_default_socket(plugin: Path, private_run: Path, body: bytes) -> None:
    async with FakeDaemon(str(private_run / "openvswitch/kube-ovn-daemon.sock"), reply(body=b"")) as daemon:
        (await delete(plugin, private_run, body)).succeeds(b"")
    assert daemon.requests == [request(DEL, body)]


async def test_del_succeeds_when_the_agent_listens_elsewhere(plugin: Path, private_run: Path) -> None:
    (await delete(plugin, private_run, STRIPPED[0])).succeeds(b"")


async def test_del_is_tried_again_while_the_agent_restarts(plugin: Path, private_run: Path) -> None:
    (private_run / "openvswitch/kube-ovn-daemon.sock").touch()
    (await delete(plugin, private_run, STRIPPED[0])).rpc_failed("connection refused")
