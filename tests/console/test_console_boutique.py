"""Online Boutique from its first flows to its next release, and each view of the console with it."""

from __future__ import annotations

import itertools
import json
import tempfile
from pathlib import Path
from urllib.parse import quote

import pytest
import pytest_asyncio
from console_browser import chromium, console, opened
from playwright.async_api import expect

from tests.cluster.cluster_harness import settle
from tests.support.commands import command
from tests.support.labs import chart_lab
from tests.support.scenarios import boutique
from tests.support.waiting import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not boutique.MANIFEST.exists(), reason="no Online Boutique: set OVNBRIDGE_SHARED"),
]
SCREENSHOTS = boutique.ROOT / "build/screenshots"
AXE = boutique.ROOT / "web/node_modules/axe-core/axe.min.js"
PAYMENT_PROVIDER = f"{boutique.OUTSIDE}:80"
UNWANTED = {("frontend", "paymentservice:50051"), ("adservice", "redis-cart:6379"), ("emailservice", PAYMENT_PROVIDER)}
STRICTER = """\
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: suggested-cartservice}
spec:
  podSelector: {matchLabels: {app: cartservice}}
  policyTypes: [Ingress, Egress]
"""


def wanted_calls():
    return boutique.calls() | {("checkoutservice", PAYMENT_PROVIDER)}


async def recorded(lab, *options):
    """Return the pairs of workloads or addresses in the flows of the application."""
    selection = ("-n", boutique.NAMESPACE, "--traffic=application", "--last=1000")
    done = await command(lab, "flows", *selection, "--output=json", *options)
    flows = map(json.loads, done.stdout.splitlines())
    return {tuple(flow[end]["workload"] or flow[end]["address"] for end in ("source", "destination")) for flow in flows}


def as_pairs(calls):
    return {(client, server.split(":")[0]) for client, server in calls}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    """The application in its second version, under policies from the first one's export. All agents have restarted."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as export:
        flags = {"controller_args": ["--flow-records=all"], "cni_args": [f"--flow-export-dir={export}"]}
        async with chart_lab(nodes=2, **flags) as lab:
            await boutique.deploy(lab)

            async def is_exported():
                await boutique.answered(lab, wanted_calls())
                await boutique.visit(lab)
                visits = {(node, "frontend") for node in lab.node_names}
                return await recorded(lab, f"--flows={export}") >= as_pairs(wanted_calls()) | visits

            async def rings_are_new():
                done = await command(lab, "flows", "-n", boutique.NAMESPACE)
                return "all 2 nodes" in done.stderr and not done.stdout

            await until(is_exported, timeout=180)
            for node in lab.node_names:
                await lab.component(f"cni-{node}").restart()
            await until(rings_are_new, timeout=120)
            suggested = await command(lab, "policy", "suggest", "-n", boutique.NAMESPACE, f"--flows={export}")
            await lab.apply(suggested.stdout)
            await boutique.deploy(lab, "v2")

            async def only_new_pods():
                pods = await lab.wait_pods(boutique.NAMESPACE, timeout=180)
                return {pod["metadata"]["labels"]["version"] for pod in pods} == {"v2"}

            await until(only_new_pods, timeout=180)
            await settle(lab)
            yield lab


async def use(lab):
    """Return the calls that get an answer, and whether each node's port does."""
    return await boutique.answered(lab, wanted_calls() | UNWANTED), await boutique.visit(lab)


async def test_policies_from_the_export_keep_the_next_version_working_and_block_other_calls(lab):
    assert await use(lab) == (wanted_calls(), [True, True])


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def page(lab, tmp_path_factory):
    async def has_all_flows():
        return await recorded(lab) >= as_pairs(wanted_calls() | UNWANTED)

    await use(lab)
    await until(has_all_flows, timeout=90)
    async with (
        chromium(tmp_path_factory.mktemp("browser")) as browser,
        console("lab", "console", "--name", lab.name) as address,
        opened(browser, address) as page,
    ):
        await page.locator("td.share").first.wait_for()
        yield page


async def show(page, fragment, selector, width=1440):
    await page.set_viewport_size({"width": width, "height": 900})
    await page.goto(f"{page.url.partition('#')[0]}#/{fragment}")
    await page.reload()
    await page.locator(selector).first.wait_for()


async def test_the_table_shows_fifteen_rows(page):
    await show(page, "flows", ".flows tbody tr")
    await expect(page.locator(".flows tbody tr").nth(14)).to_be_in_viewport(ratio=0.99)


async def test_a_narrow_table_shows_the_port_the_policy_and_the_trace(page):
    await show(page, "flows?verdict=dropped&port=50051", ".flows tbody tr", width=800)
    row = page.locator(".flows tbody tr")
    for text in ("tcp/50051", "suggested-frontend", "Trace"):
        await expect(row.get_by_text(text)).to_be_in_viewport(ratio=0.99)


@pytest.mark.parametrize(("width", "least_scale"), [(1440, 1), (800, 0.7)])
async def test_the_map_fits_and_can_be_zoomed_and_moved(page, width, least_scale):
    await show(page, "flows?namespace=boutique&show=map", "a.service", width)
    workloads, frontend = page.locator("a.service"), page.locator("a.service", has_text="frontend")
    await expect(workloads).to_have_count(12)
    for workload in await workloads.all():
        await expect(workload).to_be_in_viewport(ratio=0.99)
    fitted = await frontend.bounding_box()
    assert fitted["width"] / await frontend.evaluate("box => box.offsetWidth") >= least_scale

    await page.get_by_role("button", name="Zoom in").click()
    zoomed = await frontend.bounding_box()
    assert zoomed["width"] > fitted["width"]
    await page.locator(".frame").hover(position={"x": 10, "y": 10})
    await page.mouse.down()
    await page.locator(".frame").hover(position={"x": 60, "y": 10})
    await page.mouse.up()
    assert (await frontend.bounding_box())["x"] == pytest.approx(zoomed["x"] + 50, abs=1)
    await page.get_by_role("button", name="Fit").click()
    assert await frontend.bounding_box() == pytest.approx(fitted, abs=1)


async def test_a_filter_offers_recorded_values_and_explains_a_wrong_one(page):
    await show(page, "flows", ".flows tbody tr")
    await expect(page.locator("#choices-pod option[value='boutique/redis-cart']")).to_have_count(1)
    await page.get_by_label("Pod or workload").fill("boutique/redis-cart")
    rows = page.locator(".flows tbody tr")
    await expect(rows.filter(has_not_text="boutique/redis-cart-")).to_have_count(0)
    # A node's readiness probe from before the policies can add a third row.
    for client in ("boutique/cartservice-", "boutique/adservice-"):
        await expect(rows.filter(has_text=client)).to_have_count(1)
    await expect(page.locator(".command code")).to_contain_text("--pod=boutique/redis-cart")
    await page.get_by_label("Port").fill("http")
    advice = "give a number from 1 to 65535, as 53 or udp/53"
    await expect(page.get_by_role("alert")).to_have_text(f"Invalid filter: port http: {advice}.")


async def test_the_search_finds_a_service_by_its_address(lab, page):
    address = await lab.kubectl("-n", "boutique", "get", "service", "redis-cart", "-o=jsonpath={.spec.clusterIP}")
    await show(page, f"topology?search={address}+redis", ".panel .list a")
    await page.locator(".panel .list a").click()
    await expect(page.locator(".chip.selected")).to_have_text("boutique/redis-cart")


async def test_the_suggestion_can_be_downloaded_and_cuts_no_recorded_flow(page):
    await show(page, "suggest?namespace=boutique", ".manifest")
    async with page.expect_download() as download:
        await page.get_by_role("link", name="Download").click()
    assert "name: suggested-redis-cart" in Path(await (await download.value).path()).read_text()
    await page.get_by_role("link", name="Check in What-if").click()
    await expect(page.get_by_text("No recent flow changes its verdict.")).to_be_visible()


VIEWS = {
    "overview": ("overview", "td.share"),
    "topology": ("topology?select=NetworkPolicy+boutique/suggested-frontend", ".chip.selected"),
    "trace": ("topology?from=boutique/frontend&to=boutique/paymentservice&port=50051", ".steps"),
    "flows": ("flows?namespace=boutique", ".flows tbody tr"),
    "map": ("flows?namespace=boutique&show=map", "a.service"),
    "what-if": (f"what-if?namespace=boutique&manifest={quote(STRICTER)}", ".changes"),
    "suggest": ("suggest?namespace=boutique", ".manifest"),
}


@pytest.mark.parametrize("view", VIEWS)
async def test_each_view_fits_the_width_and_passes_axe(page, view):
    """It also writes the screenshots."""
    await show(page, *VIEWS[view])
    await page.evaluate(AXE.read_text())
    for width, scheme in itertools.product((1440, 800), ("light", "dark")):
        await page.set_viewport_size({"width": width, "height": 900})
        await page.emulate_media(color_scheme=scheme)
        violations = (await page.evaluate("axe.run({preload: false, resultTypes: ['violations']})"))["violations"]
        await page.screenshot(path=SCREENSHOTS / f"{view}-{width}-{scheme}.png", caret="initial")
        assert {violation["id"]: violation["nodes"][0]["html"] for violation in violations} == {}
        assert await page.locator("main").evaluate("main => main.scrollWidth <= main.clientWidth")
