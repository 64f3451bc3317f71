"""Programs that use the Python names of earlier releases run, and get what those releases returned."""

from __future__ import annotations

import importlib
import json
import subprocess
import sys
from pathlib import Path
from unittest import mock

import pytest

from ovnbridge.compat import modules
from ovnbridge.compile.pods import request
from ovnbridge.compile.workloads.networks import Net
from ovnbridge.engine import items
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.world import World
from ovnbridge.model.kube import ObjectMeta, Pod
from ovnbridge.reactor import Reactor

GATEWAY_PROGRAM = """
import json
from ovnbridge.node.nat_gateway import addressing

names = addressing.interfaces(addressing.links(), ("10.0.1.254",), "net1")
addressing.set_addresses({"198.51.100.10/24", "198.51.100.11/24"}, addressing.links()["net1"])
addressing.set_addresses({"198.51.100.10/24"}, addressing.links()["net1"])
addressing.set_sysctls(names, failover=False)
outer = addressing.links()["net1"]
print(json.dumps({
    "inner": names.inner,
    "own": addressing.own_addresses(outer),
    "all": [entry["local"] for entry in outer["addr_info"] if entry["family"] == "inet"],
    "forwards": open("/proc/sys/net/ipv4/ip_forward").read().strip(),
}))
"""
GATEWAY_LINKS = """
echo 0 > /proc/sys/net/ipv4/ip_forward
ip link add eth0 up type veth peer name net1
ip link set net1 up
ip address add 10.0.1.254/24 dev eth0
ip address add 198.51.100.2/24 dev net1
exec "$@"
"""


@pytest.mark.parametrize("former", modules.MOVED)
def test_a_former_module_is_the_present_module(former):
    assert importlib.import_module(former) is importlib.import_module(modules.MOVED[former])


def modules_with_former_names():
    root = Path(__file__).parents[2]
    files = (file for file in root.glob("ovnbridge/**/*.py") if "\nformer_names(" in file.read_text())
    return sorted(".".join(file.relative_to(root).with_suffix("").parts).removesuffix(".__init__") for file in files)


@pytest.mark.parametrize("name", modules_with_former_names())
def test_each_former_name_resolves_also_with_a_star(name):
    imported = {}
    exec(f"from {name} import *", imported)
    module = importlib.import_module(name)
    assert all(imported[former] is getattr(module, former) for former in module.__former__)
    assert not hasattr(module, "absent")


def test_a_submodule_of_a_moved_package_exists_once():
    former = importlib.import_module("ovnbridge._gateway.nat.wanted")
    assert former is importlib.import_module("ovnbridge.gateway.nat.wanted")


def test_a_patch_of_a_former_name_has_its_effect_and_ends():
    with mock.patch("ovnbridge.engine.items.LONGEST_MESSAGE", 10):
        assert len(items.presentable("x" * 50)) == 10
    assert len(items.presentable("x" * 50)) == 50


def test_the_product_calls_the_override_of_a_former_method():
    class Counting(Reactor):
        slices = 0

        def pump(self):
            self.slices += 1
            return super().pump()

    world = World()
    reactor = Counting(world=world, engine=Engine(world, ()))
    reactor.settle()
    assert reactor.slices > 0


def test_the_finder_comes_last():
    program = "import sys; before = list(sys.meta_path); import ovnbridge; sys.exit(sys.meta_path[:-1] != before)"
    subprocess.run([sys.executable, "-c", program], check=True)


def test_a_former_class_and_its_former_method():
    from ovnbridge.engine.reader import Reader
    from ovnbridge.validation import Validator
    from ovnbridge.validation.judge import Judge

    assert Judge is Validator
    reader = Reader(type("Source", (), {"world": World()})())
    result, read = reader.noted(lambda reader, key: reader.get("Pod", key), "a/web")
    assert (result, [cell.key for cell in read]) == (None, ["a/web"])


def test_a_former_struct_and_a_former_keyword():
    from ovnbridge.compile.request import Asked, annotation_faults

    pod = Pod(metadata=ObjectMeta(name="web", namespace="a", annotations={"ovn.kubernetes.io/ip_address": "ten"}))
    fields = {"pod": pod, "net": Net("ovn"), "pod_type": "", "lease": None}
    former = Asked(wishes={"ip_address": "ten"}, own="web", owner="web.a", runs=False, **fields)
    present = request.PodNetwork(
        requested={"ip_address": "ten"}, holder_name="web", ip_name="web.a", is_allocated=False, **fields
    )
    (fault,) = annotation_faults(what=former)
    assert fault.field == "metadata.annotations[ovn.kubernetes.io/ip_address]"
    assert [fault] == request.annotation_faults(network=present)


def test_a_former_module_runs_as_a_program():
    done = subprocess.run([sys.executable, "-m", "ovnbridge.compile.pod"], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")


def test_the_product_loads_no_code_for_former_names():
    program = "import sys, ovnbridge.features, ovnbridge.roles.cni, ovnbridge.operations.command; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()
    assert {"ovnbridge.compat.gateway", "ovnbridge.compat.unused"}.isdisjoint(loaded)


@pytest.mark.root
def test_the_gateway_functions_of_release_0_2_0_configure_a_namespace():
    command = ["unshare", "--net", "sh", "-ec", GATEWAY_LINKS, "sh", sys.executable, "-c", GATEWAY_PROGRAM]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == {
        "inner": "eth0",
        "own": ["198.51.100.2"],
        "all": ["198.51.100.2", "198.51.100.10"],
        "forwards": "1",
    }
