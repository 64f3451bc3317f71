"""The console in headless Chromium, against a lab with a real API server and flow records (`make test-console`)."""

from __future__ import annotations

import asyncio
import json
import re
import shlex
import sys
import tarfile
import time
from pathlib import Path

import pytest
import pytest_asyncio
from console_browser import chromium, console, opened
from ovnbridge_lab import Lab
from ovnbridge_lab.role_processes import network_flags
from playwright.async_api import expect

from ovnbridge.settings import FLAGS_VARIABLE
from tests.support.archives import extract
from tests.support.commands import command
from tests.support.labs import chart_lab
from tests.support.waiting import until

pytestmark = [pytest.mark.real_kubernetes, pytest.mark.asyncio(loop_scope="module")]
EXAMPLES = Path(__file__).parents[2] / "examples"
IN_CLUSTER = "https://127.0.0.1:10668/"
TAG = "<img src=x onerror=alert(1)>"
POLICY_WITH_TAG = {
    "apiVersion": "policy.networking.k8s.io/v1alpha1",
    "kind": "AdminNetworkPolicy",
    "metadata": {"name": "closed"},
    "spec": {
        "priority": 1,
        "subject": {"namespaces": {}},
        "ingress": [{"name": TAG, "action": "Deny", "from": [{"namespaces": {}}]}],
    },
}
USERS = """
{apiVersion: v1, kind: Namespace, metadata: {name: other}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: developer, namespace: other}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: nobody, namespace: other}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: ovnbridge-console}
rules: [{apiGroups: [ovnbridge.io], resources: [flows], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: console, namespace: other}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: ovnbridge-console}
subjects: [{kind: ServiceAccount, name: developer, namespace: other}]
"""


@pytest_asyncio.fixture(loop_scope="module")
async def lab():
    """A lab for each test, because the nodes keep the flows of earlier connections."""
    async with chart_lab(nodes=2, kubernetes="real", controller_args=["--flow-records=all"]) as lab:
        for manifest in (EXAMPLES / "flow-records.yaml", USERS, EXAMPLES / "console-access.yaml"):
            await lab.apply(manifest)
        await lab.kubectl("-n", "store", "wait", "--for=condition=Available", "deployment", "--all", timeout=120)
        await lab.wait_pods("store")

        async def recording():
            await connect(lab, "api", "db", 5432)
            return '"only-api"' in (await command(lab, "flows", "--output=json")).stdout

        await until(recording, "the first record", timeout=120)
        yield lab


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def browser(tmp_path_factory):
    async with chromium(tmp_path_factory.mktemp("browser")) as browser:
        yield browser


async def pod_of(lab: Lab, app: str) -> dict:
    return json.loads(await lab.kubectl("-n", "store", "get", "pods", "-l", f"app={app}", "-o", "json"))["items"][0]


async def attempt(lab: Lab, source: str, target: str, port: int) -> tuple[str, ...]:
    """Return a command that tries one connection for half a second."""
    name, address = (await pod_of(lab, source))["metadata"]["name"], (await pod_of(lab, target))["status"]["podIP"]
    return (*await lab.pod_prefix(name, "store"), "timeout", "0.5", "bash", "-c", f": < /dev/tcp/{address}/{port}")


async def connect(lab: Lab, source: str, target: str, port: int) -> int:
    return await (await asyncio.create_subprocess_exec(*await attempt(lab, source, target, port))).wait()


async def sign_in(lab: Lab, page, namespace: str, account: str) -> None:
    await page.get_by_label("Token").fill((await lab.kubectl("-n", namespace, "create", "token", account)).strip())
    await page.keyboard.press("Enter")


async def test_a_denied_connection_appears_and_one_click_traces_it(lab, browser):
    async with console("lab", "console", "--name", lab.name) as address, opened(browser, address) as page:
        await expect(page.get_by_role("link", name="ovn-default")).to_be_visible()
        assert "token" not in page.url
        await page.keyboard.press("3")
        await expect(page.get_by_role("row").filter(has_text="allowed").first).to_be_visible()
        dropped = page.get_by_role("row").filter(has_text="dropped")
        await expect(dropped).to_have_count(0)

        sending, began = await attempt(lab, "web", "db", 5432), time.monotonic()
        process = await asyncio.create_subprocess_exec(*sending)
        await page.locator(".flows .badge.error").wait_for()
        print(f"the drop was on the page after {time.monotonic() - began:.1f} s")
        assert await process.wait() != 0
        await expect(page.get_by_role("row").nth(1)).to_contain_text(re.compile("dropped.*store/web-.*store/only-api"))

        await dropped.get_by_role("link", name="Trace").click()
        steps = page.locator(".steps li:not(.faint)")
        await expect(steps.first).to_contain_text("store/web-")
        await expect(steps.last).to_contain_text(re.compile("Subnet ovn-default.*stopped by .*store/only-api"))
        await expect(page.locator(".canvas .stopped > .title")).to_contain_text("ovn-default")
        await expect(page.locator(".command code")).to_contain_text("kubectl ko trace store/web-")

        await page.reload()  # the URL alone restores the view
        await expect(steps.last).to_contain_text("store/only-api")


async def test_every_view_works_by_keyboard(lab, browser):
    assert await connect(lab, "web", "api", 8080) == 0
    async with console("lab", "console", "--name", lab.name) as address, opened(browser, address) as page:
        await expect(page.get_by_role("heading", name="Addresses")).to_be_visible()
        await page.keyboard.press("2")
        await expect(page.locator(".chip").first).to_be_visible()
        await page.keyboard.press("/")
        await page.keyboard.type((await pod_of(lab, "db"))["status"]["podIP"] + " store")
        await expect(page.get_by_role("heading", name="1 result")).to_be_visible()
        for _ in range(8):
            await page.keyboard.press("Tab")
            if "store/db" in await page.locator(":focus").inner_text():
                break
        await page.keyboard.press("Enter")
        await expect(page.get_by_role("heading", name="store/db")).to_be_focused()
        await page.keyboard.press("Escape")
        await expect(page.locator(".panel")).to_have_count(0)

        await page.keyboard.press("4")
        await expect(page.locator("textarea")).to_be_visible()
        await page.keyboard.press("/")  # the example in the field denies all ingress
        await page.keyboard.press("Tab")
        await page.keyboard.type("store")
        await page.keyboard.press("Enter")
        recent = page.locator(".changes").first.get_by_role("row")
        await expect(recent.filter(has_text="cuts")).to_have_count(1)  # only-api still allows api to reach db
        await expect(recent.last).to_contain_text(re.compile("store/web.*store/api.*tcp/8080"))

        light = await page.evaluate("getComputedStyle(document.documentElement).backgroundColor")
        await page.get_by_role("button", name="Light / dark").press("Enter")
        await expect(page.locator("html")).not_to_have_css("background-color", light)


@pytest_asyncio.fixture(loop_scope="module")
async def beside_the_role(lab, tmp_path):
    """Start the console role on the machine `central`, and a browser in its network namespace."""
    machine = await lab.remote.in_machine("central")
    environment = (
        f"KUBECONFIG={lab.remote.paths.nodes_kubeconfig}",
        f"{FLAGS_VARIABLE}={shlex.join(network_flags(lab.options))}",
    )
    role = ("env", *environment, sys.executable, "-m", "ovnbridge", "--role=console", "--console-address=127.0.0.1")
    process = await asyncio.create_subprocess_exec(*machine, "setpriv", "--pdeathsig", "TERM", *role)

    async def listening():
        return not (await lab.central_exec("curl", "-sk", IN_CLUSTER, check=False)).returncode

    try:
        await until(listening, "the console's port", timeout=120)
        async with chromium(tmp_path, (*machine[:2], "--net", "--")) as browser:
            yield browser
    finally:
        process.kill()
        await process.wait()


async def test_in_the_cluster_each_token_sees_its_namespaces(lab, beside_the_role):
    await connect(lab, "web", "db", 5432)
    address = IN_CLUSTER + "#/flows"
    async with opened(beside_the_role, address) as page, opened(beside_the_role, address) as other:
        await sign_in(lab, page, "store", "developer")
        await expect(page.get_by_role("row").filter(has_text="dropped")).to_contain_text("store/only-api")
        await page.get_by_role("row").filter(has_text="dropped").get_by_role("link", name="Trace").click()
        await expect(page.locator(".steps")).to_contain_text("NetworkPolicy store/only-api")

        await other.get_by_label("Token").fill("not-a-token")
        await other.keyboard.press("Enter")
        await expect(other.get_by_role("alert")).to_contain_text("does not accept the token")
        await sign_in(lab, other, "other", "nobody")
        await expect(other.get_by_role("alert")).to_contain_text("may not get flows.ovnbridge.io")
        await sign_in(lab, other, "other", "developer")
        await expect(other.get_by_text("No flow has been recorded")).to_be_visible()
        for route in ("overview", "topology", "flows"):
            answer = await other.evaluate("route => fetch(`api/${route}`).then(one => one.text())", route)
            assert "store" not in answer
            assert "error" not in json.loads(answer)

        await page.keyboard.press("3")
        await lab.kubectl("-n", "store", "delete", "rolebinding", "console")
        await expect(page.get_by_role("alert")).to_contain_text("may not get", timeout=60_000)
        await expect(page.get_by_role("row")).to_have_count(0)


async def test_a_name_like_a_tag_in_a_sysdump_is_shown_as_text(lab, browser, tmp_path):
    """A sysdump is untrusted input. An object with such a name is rejected, but a rule can have any name."""
    await connect(lab, "web", "db", 5432)
    archive = lab.directory / "dump.tar.gz"
    await command(lab, "sysdump", "-o", str(archive))
    with tarfile.open(archive) as packed:
        extract(packed, tmp_path)
    (dump,) = tmp_path.iterdir()
    for file in (dump / "flows.json", *(dump / "objects").iterdir()):
        file.write_text(file.read_text().replace("only-api", TAG))
    (dump / "objects" / "closed.json").write_text(json.dumps(POLICY_WITH_TAG))
    async with (
        console("console", "--port=0", f"--from-dir={dump}", "--enable-anp=true") as address,
        opened(browser, address) as page,
    ):
        await expect(page.locator("main")).to_contain_text(f"NetworkPolicy {TAG}")
        assert await page.locator("main img").count() == 0
        await page.get_by_role("link", name="Flows").click()
        dropped = page.get_by_role("row").filter(has_text="dropped")
        await expect(dropped).to_contain_text(f"store/{TAG}")
        assert await page.locator("main img").count() == 0
        await dropped.get_by_role("link", name="Trace").click()
        await expect(page.locator(".steps li:not(.faint)").last).to_contain_text(f"closed, ingress rule {TAG}")
        assert await page.locator("main img").count() == 0
