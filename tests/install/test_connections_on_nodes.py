"""A user with the role `edit` orders a public address, a peering and a VPN: on real nodes, with the chart."""

from __future__ import annotations

import json

import pytest
from install_harness import IMAGE
from installed_cluster import installed_cluster

from tests.support.manifests import pod
from tests.support.scenarios.tenant_networks import APPS, network, ordered, peers
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]

SERVE = ["sh", "-c", "hostname > /tmp/index.html; exec httpd -f -p 8080 -h /tmp"]
SERVICE = "10.96.7.7"
OUTSIDE = "ovnbridge lab outside --"


def server(name, space):
    container = {"image": "registry.k8s.io/e2e-test-images/busybox:1.37.0-1", "command": SERVE}
    return pod(
        name, "node2", namespace=space, labels={"app": name}, container=container, terminationGracePeriodSeconds=1
    )


async def test_a_user_with_edit_gets_all_three(tmp_path):
    async with installed_cluster("connections", with_multus=False) as cluster:

        async def write(manifest):
            return (await cluster.shell.run(f"echo '{json.dumps(manifest)}' | kubectl --as=tenant apply -f - 2>&1"))[1]

        async def expect(command, words):
            async def prints():
                return words in (await cluster.shell.run(command))[1]

            await until(prints, f"{command} prints {words}", 60)

        await cluster.output("kubectl label node node1 node2 ovn.kubernetes.io/external-gw=true")
        await cluster.output("kubectl apply -f examples/network-class.yaml")
        await cluster.output("kubectl wait --for=condition=Ready networkclass standard")
        for number, (space, other) in enumerate((("store", "store-reports"), ("store-reports", "store")), 1):
            await cluster.output(f"kubectl create rolebinding tenant -n {space} --clusterrole=edit --user=tenant")
            await cluster.output(f"kubectl wait -n {space} --for=create serviceaccount default")
            subnet = APPS | {"cidr": f"192.168.{number}.0/24"}
            assert "created" in await write(network(f"{space}/main", subnet, peers=peers(f"{other}/main")))
            assert "created" in await write(server(f"web{number}", space))
            await cluster.output(f"kubectl wait -n {space} --for=condition=Ready pod/web{number} --timeout=180s")
        await expect("kubectl exec -n store web1 -- timeout 3 wget -qO- 192.168.2.2:8080", "web2")

        ports = [{"port": 80, "targetPort": 8080}]
        assert "created" in await write(ordered("PublicAddress", "store/web", target={"name": "web1"}, ports=ports))
        await cluster.output("kubectl create quota public -n store --hard=count/publicaddresses.ovnbridge.io=1")
        await expect("kubectl get -n store quota public", "1/1")
        assert "exceeded quota" in await write(ordered("PublicAddress", "store/second"))
        site = {"name": "branch", "publicKey": f"{'A' * 43}=", "cidrs": ["10.16.0.0/24"]}
        assert "overlaps the cluster's subnet" in await write(ordered("TenantVPN", "store/office", peers=[site]))
        assert "created" in await write(ordered("TenantVPN", "store/office"))
        await cluster.output(f"kubectl expose -n store pod web1 --port=8080 --cluster-ip={SERVICE}")
        await cluster.output(
            "kubectl wait -n store --for=condition=Ready publicaddress/web tenantvpn/office --timeout=120s"
        )
        public = await cluster.output("kubectl get -n store publicaddress web -o jsonpath='{.status.addresses[0]}'")
        await expect(f"{OUTSIDE} curl -s -m2 {public.strip()}", "web1")

        file = tmp_path / "wg0.conf"
        await cluster.output(f"ovnbridge vpn client store/office laptop > {file}")
        _, _, dns = next(line for line in file.read_text().splitlines() if line.startswith("DNS")).partition(" = ")
        assert dns == "10.96.0.10, store.svc.cluster.local, svc.cluster.local"
        file.write_text(file.read_text().replace("DNS", "# DNS"))  # The lab's host shares its resolver with this one.
        await cluster.output(f"{OUTSIDE} wg-quick up {file} > /dev/null 2>&1")
        await expect(f"{OUTSIDE} curl -s -m2 {SERVICE}:8080", "web1")
        query = b"\0\1\1\0\0\1\0\0\0\0\0\0\4web1\5store\3svc\7cluster\5local\0\0\1\0\1"
        (tmp_path / "query").write_bytes(query)
        ask = f"exec 3<>/dev/udp/10.96.0.10/53; cat {tmp_path}/query >&3; timeout 2 dd bs=512 count=1 status=none <&3"
        await expect(f"{OUTSIDE} bash -c '{ask}' | od -An -v -tu1 -w512 | tr -s ' ' .", f".{SERVICE}")

        await cluster.output(f"{OUTSIDE} wg-quick down {file} > /dev/null 2>&1")
        verified = await cluster.output("ovnbridge verify --class standard")
        print(verified)
        assert [f"ok      {group}:" in verified for group in ("public address", "peering", "VPN")] == [True] * 3

        await cluster.output("kubectl --as=tenant delete -n store tenantvpn office")
        await expect("kubectl get -n kube-system secret,deployment -o name | grep -c vpn- | sed 's/.*/<&>/'", "<0>")
