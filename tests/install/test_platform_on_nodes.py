"""Traefik, Prometheus and the API server serve tenant networks: on real nodes, with the chart and kube-proxy.

No image can be pulled, so each program runs from a file of the host, in the lab's Debian image.
"""

from __future__ import annotations

import json
import subprocess

import pytest
import pytest_asyncio
import yaml
from agnhost import agnhost, denying_webhook, service
from install_harness import IMAGE, ROOT, get
from installed_cluster import installed_cluster
from ovnbridge_lab.kubernetes import built

from tests.support.manifests import apply, pod
from tests.support.reference import REFERENCE_FILES
from tests.support.scenarios.tenant_networks import network, tenant
from tests.support.waiting import until

pytestmark = [
    pytest.mark.real_nodes,
    pytest.mark.slow,
    pytest.mark.timeout(1200),
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not IMAGE.exists(), reason="no image: make image"),
]

TEAMS = {"red": "node1", "blue": "node2"}
BOUTIQUE = REFERENCE_FILES / "apps" / "online-boutique.yaml"
CACHE = "169.254.25.10"
SCRAPING = {
    "job_name": "pods",
    "scrape_interval": "5s",
    # agnhost answers with this text.
    "metrics_path": "/echo",
    "params": {"msg": ["answer 42\n"]},
    "kubernetes_sd_configs": [{"role": "pod"}],
    "relabel_configs": [
        {"source_labels": ["__meta_kubernetes_pod_label_app"], "regex": "web", "action": "keep"},
        {"source_labels": ["__meta_kubernetes_namespace"], "target_label": "namespace"},
    ],
}


def program(space, name, version, script):
    """Both programs are from conda-forge, because Debian 12 builds Prometheus without its discovery of pods."""
    path = built().parent / f"{name}-{version}" / name
    subprocess.run([ROOT / "kubernetes/fetch.sh", "conda-forge", f"{name}=={version}", path.parent, name], check=True)
    container = {
        "image": name,
        "command": ["sh", "-c", script],
        "volumeMounts": [{"name": "file", "mountPath": f"/{name}"}],
    }
    volumes = [{"name": "file", "hostPath": {"path": str(path), "type": "File"}}]
    return pod(name, "node1", namespace=space, labels={"app": name}, container=container, volumes=volumes)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster():
    flags = ["--enable-aggregator-routing=true"]
    async with installed_cluster("platform", with_multus=False, api_server_args=flags) as cluster:
        await cluster.lab.central_exec("ip", "route", "add", "10.128.0.0/12", "via", "172.30.0.101")
        await cluster.answer("kubectl apply -f examples/platform.yaml")
        await cluster.output("kubectl create clusterrole reader --verb=get,list,watch --resource='*.*'")
        accounts = "--serviceaccount=ingress:default --serviceaccount=monitoring:default"
        await cluster.output(f"kubectl create clusterrolebinding platform --clusterrole=reader {accounts}")
        for team, node in TEAMS.items():
            await apply(cluster.lab, tenant(team), network(f"{team}/main", className="teams"))
            await cluster.output(f"kubectl wait -n {team} --for=create serviceaccount default")
            web = agnhost(f"{team}/web", node, "netexec", "--http-port=8080", ports=[{"containerPort": 8080}])
            web["spec"]["hostname"] = team
            await apply(cluster.lab, web, service(f"{team}/web", 80, 8080))
            await cluster.output(f"kubectl create ingress web -n {team} --rule='{team}.example/*=web:80'")
        configuration = json.dumps({"scrape_configs": [SCRAPING]})
        scrape = f"cd /tmp; printf %s '{configuration}' > it.yml;"
        scrape += " exec /prometheus --config.file=it.yml --storage.tsdb.path=data"
        proxy = (
            "exec /traefik --providers.kubernetesingress --entrypoints.web.address=:80 --global.checknewversion=false"
        )
        await apply(
            cluster.lab,
            program("ingress", "traefik", "3.7.1", proxy),
            program("monitoring", "prometheus", "2.34.0", scrape),
        )
        await cluster.output("kubectl expose pod -n ingress traefik --port=80 --type=NodePort")
        for space in ("ingress", "monitoring", *TEAMS):
            await cluster.output(f"kubectl wait -n {space} --for=condition=Ready pod --all --timeout=180s")
        yield cluster


async def address_of(cluster, space, name):
    return (await get(cluster.lab, "pod", "-n", space, name))["status"]["podIP"]


@pytest.mark.parametrize("team", TEAMS)
async def test_traefik_serves_an_ingress_and_nobody_else_reaches_the_pod(cluster, team):
    (port,) = (await get(cluster.lab, "service", "-n", "ingress", "traefik"))["spec"]["ports"]
    request = f"ovnbridge lab outside -- curl -sf -m5 -H 'Host: {team}.example' 172.30.0.102:{port['nodePort']}"
    assert await cluster.answer(f"{request}/hostname") == team
    assert (await cluster.answer(f"{request}/clientip")).startswith(
        f"{await address_of(cluster, 'ingress', 'traefik')}:"
    )
    (other,) = TEAMS.keys() - {team}
    for target in (f"{await address_of(cluster, team, 'web')}:8080", f"web.{team}"):
        assert await cluster.answer(f"kubectl exec -n ingress proxy -- curl -sf -m5 {target}/hostname") == team
        for client in ("monitoring dashboard", f"{other} web"):
            status, _ = await cluster.shell.run(f"kubectl exec -n {client} -- curl -s -m3 {target}/hostname")
            assert status in (7, 28), "curl must be refused, or time out"


async def test_prometheus_discovers_and_scrapes_both_tenants(cluster):
    async def has_both():
        query = "kubectl exec -n monitoring prometheus -- curl -sf 'localhost:9090/api/v1/query?query=answer'"
        samples = json.loads(await cluster.answer(query))["data"]["result"]
        return {sample["metric"]["namespace"]: sample["value"][1] for sample in samples} == dict.fromkeys(TEAMS, "42")

    await until(has_both, "a sample of each tenant", 120)


@pytest.mark.parametrize("team", TEAMS)
async def test_the_api_server_reaches_a_pod_and_a_webhook(cluster, team):
    assert await cluster.answer(f"kubectl get --raw /api/v1/namespaces/{team}/pods/web:8080/proxy/hostname") == team
    await apply(cluster.lab, *denying_webhook(team, TEAMS[team]))
    await cluster.answer(
        f"kubectl label --dry-run=server namespace {team} judged={team} 2>&1 | grep 'denies all requests'"
    )


@pytest.mark.skipif(not BOUTIQUE.exists(), reason="no Online Boutique: set OVNBRIDGE_SHARED")
async def test_the_boutique_resolves_and_reaches_its_services_with_each_distributions_dns(cluster):
    objects = [found for found in yaml.safe_load_all(BOUTIQUE.read_text()) if found]
    for found in objects:
        found["metadata"]["namespace"] = "red"
        for container in found.get("spec", {}).get("template", {}).get("spec", {}).get("containers", ()):
            # The stand-in for an image speaks no gRPC, and a lab's nodes are small.
            container.pop("resources", None)
            for probe in filter(None, map(container.get, ("readinessProbe", "livenessProbe"))):
                if "grpc" in probe:
                    probe["tcpSocket"] = probe.pop("grpc")
    await apply(cluster.lab, *objects)
    services = [found for found in objects if found["kind"] == "Service"]
    urls = " ".join(f"{found['metadata']['name']}:{found['spec']['ports'][0]['port']}" for found in services)
    dns = await get(cluster.lab, "service", "-n", "kube-system", "kube-dns")
    for name, server in (("kube-dns", "10.96.0.10"), ("rke2-coredns-rke2-coredns", "10.96.0.10"), ("coredns", CACHE)):
        await cluster.output("kubectl delete service -n kube-system -l k8s-app=kube-dns")
        dns["metadata"] = {"name": name, "namespace": "kube-system", "labels": {"k8s-app": "kube-dns"}}
        client = agnhost(f"red/{name}", "node2", "pause")
        client["spec"] |= {
            "dnsPolicy": "None",
            "dnsConfig": {"nameservers": [server], "searches": ["red.svc.cluster.local"]},
        }
        await apply(cluster.lab, dns, client, *([cache()] if server == CACHE else []))
        answers = await cluster.answer(f"kubectl exec -n red {name} -- curl -sf --fail-early -m5 {urls}")
        assert len(answers.splitlines()) == len(services) == 12


def cache():
    labels = {"k8s-app": "node-local-dns"}
    container = {
        "name": "node-cache",
        "image": "node-cache",
        "command": ["sh", "-c", "sleep 999"],
        "args": ["-localip", CACHE],
    }
    template = {"metadata": {"labels": labels}, "spec": {"hostNetwork": True, "containers": [container]}}
    metadata = {"name": "nodelocaldns", "namespace": "kube-system"}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": metadata, "spec": spec}
