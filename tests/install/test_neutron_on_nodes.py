"""Real Neutron in a pod of a granted namespace reaches the chart's databases through their Services, with TLS."""

from __future__ import annotations

import base64

import pytest
from install_harness import IMAGE, bare_nodes, get, helm, rolled_out
from ovnbridge_lab.neutron import running

from tests.support import neutron as openstack
from tests.support.commands import only_network
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(2400),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
    openstack.needs_neutron,
]
FILES = {"private_key": "key", "certificate": "cert", "ca_cert": "cacert"}
"""The key of the Secret `kube-ovn-tls` for each of Neutron's options."""


async def service_address(lab, name):
    return (await get(lab, "-n", "kube-system", "service", name))["spec"]["clusterIP"]


async def database_options(lab, directory):
    """Copy the Secret's files, as OpenStack-Helm does, and return the section `ovn` of Neutron's configuration."""
    secret = await get(lab, "-n", "kube-system", "secret", "kube-ovn-tls")
    options = {}
    for database, port in (("nb", 6641), ("sb", 6642)):
        options[f"ovn_{database}_connection"] = f"ssl:{await service_address(lab, f'ovn-{database}')}:{port}"
        for option, key in FILES.items():
            (directory / key).write_bytes(base64.b64decode(secret["data"][key]))
            options[f"ovn_{database}_{option}"] = str(directory / key)
    return options


async def test_neutron_creates_a_network_and_a_pod_reaches_its_port(tmp_path):
    async with bare_nodes("neutron") as lab:
        await helm(lab, "install", "kubeadm", "--set=func.ENABLE_EXTERNAL_VPC=true", "--timeout=10m")
        await rolled_out(lab)
        await lab.kubectl("create", "namespace", "openstack")
        await until(lambda: lab.kubectl("get", "-n", "openstack", "serviceaccounts", "-o", "name"), timeout=120)
        placement = '--overrides={"spec": {"nodeName": "node2"}}'
        await lab.kubectl("run", "-n", "openstack", "server", "--image=busybox:1.37", placement, "--", "sleep", "3600")
        await lab.wait_pods("openstack", 300)
        northbound = await service_address(lab, "ovn-nb")

        async def connects():
            connect = ("timeout", "5", "bash", "-c", f"exec 3<>/dev/tcp/{northbound}/6641")
            return (await lab.exec("server", *connect, namespace="openstack", check=False, timeout=60)).returncode == 0

        assert not await connects()
        await lab.kubectl("annotate", "namespace", "openstack", "ovnbridge.io/allow-databases=true")
        await until(connects, "the granted pod connects to NB", timeout=120)

        sandbox = (await lab.remote.sandboxes())["openstack/server"]
        prefix = await only_network(lab, sandbox["netns"])
        async with running(tmp_path, prefix, {"ovn": await database_options(lab, tmp_path)}) as neutron:
            tenant = await openstack.create_tenant(neutron)
            await openstack.boot_machine(lab, neutron, tenant, "node1")
            await lab.apply(openstack.example_for(tenant))
            await lab.wait_pods("hybrid", 300)
            await openstack.pod_reaches_machine(lab)
