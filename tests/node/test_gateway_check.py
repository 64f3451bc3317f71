"""The check of a pod's gateway, against a kernel that is the gateway."""

from __future__ import annotations

import json
from contextlib import closing

import pytest

from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.reachability import gateways_answer

pytestmark = pytest.mark.root


@pytest.mark.parametrize(("prefix", "length"), [("10.67.0.", "24"), ("fd00:67::", "64 nodad")], ids=["IPv4", "IPv6"])
async def test_each_of_two_interfaces_in_one_subnet_finds_the_gateway(sandboxes, prefix, length):
    pod, router = sandboxes(), sandboxes()
    router.ip("link", "add", "switch", "up", "type", "bridge")
    router.ip(*f"address add {prefix}1/{length} dev switch".split())
    for number, name in enumerate(("one", "two"), 2):
        pod.ip("link", "add", name, "up", "type", "veth", "peer", "name", name, "netns", router.name)
        router.ip("link", "set", name, "master", "switch", "up")
        pod.ip(*f"address add {prefix}{number}/{length} dev {name}".split())
    with closing(Kernel()) as kernel:
        for name in ("one", "two"):
            (link,) = json.loads(pod.ip("-j", "link", "show", name))
            assert await gateways_answer(kernel, pod.path, link["ifindex"], [f"{prefix}1"], tries=6) == {}, name
