"""MetalLB's own controller and speakers serve the guide's example, on a real control plane."""

from __future__ import annotations

import contextlib
import json
from pathlib import Path

import pytest
from ovnbridge_lab.kubernetes import find_binaries
from ovnbridge_lab.objects import wait_for_crds
from ovnbridge_lab.processes import Component

from tests.support.commands import only_network
from tests.support.labs import chart_lab
from tests.support.manifests import apply, pod
from tests.support.traffic import namespace
from tests.support.waiting import until

PROGRAMS = find_binaries(names=("metallb-controller", "metallb-speaker"))
pytestmark = [
    pytest.mark.real_kubernetes,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(PROGRAMS is None, reason="no MetalLB: kubernetes/build.sh metallb"),
]
EXAMPLE = Path(__file__).parents[2] / "examples" / "metallb.yaml"
PATIENCE = 180
SYSTEM = "metallb-system"
RANGE = ("172.31.0.100", "172.31.0.101")
KINDS = {
    "BFDProfile": ("bfdprofiles", "v1beta1"),
    "BGPAdvertisement": ("bgpadvertisements", "v1beta1"),
    "BGPPeer": ("bgppeers", "v1beta1", "v1beta2"),
    "Community": ("communities", "v1beta1"),
    "ConfigurationState": ("configurationstates", "v1beta1"),
    "IPAddressPool": ("ipaddresspools", "v1beta1"),
    "L2Advertisement": ("l2advertisements", "v1beta1"),
    "ServiceBGPStatus": ("servicebgpstatuses", "v1beta1"),
    "ServiceL2Status": ("servicel2statuses", "v1beta1"),
}
"""The kinds that MetalLB's programs watch or write, with the plural and the versions of each."""


def definition(kind, plural, *versions):
    """Return a CRD that accepts any content."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    served = {"served": True, "schema": schema, "subresources": {"status": {}}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.metallb.io"},
        "spec": {
            "group": "metallb.io",
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural},
            "versions": [{"name": version, "storage": version == versions[-1], **served} for version in versions],
        },
    }


def setting(kind, **spec):
    metadata = {"name": "underlay", "namespace": SYSTEM}
    return {"apiVersion": "metallb.io/v1beta1", "kind": kind, "metadata": metadata, "spec": spec}


@contextlib.asynccontextmanager
async def metallb(lab, logs, **advertisement):
    """Run MetalLB's controller on the central machine, and a speaker on each node."""
    await apply(lab, namespace(SYSTEM), *(definition(kind, *names) for kind, names in KINDS.items()))
    await wait_for_crds(lab.kubectl)
    pool = setting("IPAddressPool", addresses=["-".join(RANGE)], autoAssign=True)
    await apply(lab, pool, setting("L2Advertisement", **advertisement))
    await until(lambda: lab.kubectl("get", "-n", SYSTEM, "serviceaccounts", "-o", "name"), timeout=PATIENCE)
    commands = {"central": ("metallb-controller", "--webhook-mode=disabled")}
    commands |= {node: ("metallb-speaker", f"--node-name={node}") for node in lab.node_names}
    async with contextlib.AsyncExitStack() as stack:
        for machine, (program, flag) in commands.items():
            # Each program reads its own Pod, to make it the owner of the objects that it writes.
            await apply(lab, pod(machine, "node1", namespace=SYSTEM, hostNetwork=True))
            environment = {
                "KUBECONFIG": str(lab.remote.paths.nodes_kubeconfig),
                "METALLB_NAMESPACE": SYSTEM,
                "METALLB_POD_NAME": machine,
                "METALLB_BGP_TYPE": "native",
            }
            command = (*await only_network(lab, machine), str(PROGRAMS / program), flag)
            component = Component(machine, command, log=logs / f"{machine}.log", environment=environment)
            await component.start()
            stack.push_async_callback(component.stop)
        yield


async def assigned(lab, name):
    query = "jsonpath={.status.loadBalancer.ingress[*].ip}"
    return await lab.kubectl("get", "-n", "kiosk", "service", name, "-o", query)


async def announced_by(lab):
    return await lab.kubectl("get", "-n", SYSTEM, "servicel2statuses", "-o", "jsonpath={.items[*].status.node}")


async def host_on_the_vlan_connects(lab, address):
    async def answered():
        request = ("curl", "--silent", "--fail", "--noproxy", "*", "--max-time", "2", address)
        return (await lab.node_exec("fabric", *request, check=False, timeout=60)).returncode == 0

    await until(answered, f"an answer from {address}", PATIENCE)


async def test_a_host_reaches_the_address_before_and_after_the_announcing_node_changes(tmp_path):
    """The speakers start before the bridge exists, so the L2Advertisement must not list interfaces (see the guide)."""
    async with chart_lab(nodes=2, kubernetes="real") as lab, metallb(lab, tmp_path):
        await lab.kubectl("create", "namespace", "kiosk")
        await until(lambda: lab.kubectl("get", "-n", "kiosk", "serviceaccounts", "-o", "name"), timeout=PATIENCE)
        await lab.apply(EXAMPLE)
        address = await until(lambda: assigned(lab, "web"), "MetalLB assigns an address", PATIENCE)
        assert address in RANGE
        await host_on_the_vlan_connects(lab, address)
        assert await until(lambda: announced_by(lab), timeout=PATIENCE) == "node1"

        server = {"image": "nginx:1.29", "ports": [{"containerPort": 80}]}
        await apply(lab, pod("successor", "node2", namespace="kiosk", labels={"app": "web"}, container=server))
        await lab.kubectl("delete", "-n", "kiosk", "pod", "web", "--grace-period=1")

        async def moved():
            return await announced_by(lab) == "node2"

        await until(moved, "node2 announces the address", PATIENCE)
        await host_on_the_vlan_connects(lab, address)
        assert await assigned(lab, "web") == address


async def test_metallbs_address_stays_on_a_service_that_names_a_subnet(tmp_path):
    """Kube-OVN writes this annotation, and a Service that is restored from a backup has it before it has an address."""
    annotations = {"ovn.kubernetes.io/service_external_ip_from_subnet": "kiosk"}
    restored = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "restored", "namespace": "kiosk", "annotations": annotations},
        "spec": {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "selector": {"app": "web"}},
    }
    restored["spec"]["ports"] = [{"port": 80}]
    async with chart_lab(nodes=1, kubernetes="real") as lab:
        await lab.kubectl("create", "namespace", "kiosk")
        await until(lambda: lab.kubectl("get", "-n", "kiosk", "serviceaccounts", "-o", "name"), timeout=PATIENCE)
        await lab.apply(EXAMPLE)
        await apply(lab, restored)
        assert await until(lambda: assigned(lab, "restored"), timeout=PATIENCE) not in RANGE

        async def only_metallb_has_an_address():
            addresses = json.loads(await lab.kubectl("get", "ips", "-o", "json"))["items"]
            released = "lb.restored.kiosk" not in {address["metadata"]["name"] for address in addresses}
            return released and await assigned(lab, "restored") in RANGE

        await lab.kubectl("wait", "--for=jsonpath={.status.ready}=true", "provider-network/net1", "--timeout=100s")
        async with metallb(lab, tmp_path, interfaces=["br-net1"]):
            await until(only_metallb_has_an_address, timeout=PATIENCE)
            address = await assigned(lab, "restored")
            await host_on_the_vlan_connects(lab, address)
            assert await assigned(lab, "restored") == address
