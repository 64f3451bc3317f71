"""An operator finds an outage in three days of exported flows, in a browser that is one hour ahead of UTC."""

from __future__ import annotations

import itertools
import json
import re
from datetime import timedelta
from urllib.parse import quote

import pytest
import pytest_asyncio
from console_browser import chromium, console, opened
from playwright.async_api import expect

from tests.support.scenarios import boutique, boutique_days
from tests.support.scenarios.boutique_days import MINUTES, OUTAGE, START
from tests.support.waiting import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(not boutique.MANIFEST.exists(), reason="no Online Boutique: set OVNBRIDGE_SHARED"),
]
SCREENSHOTS = boutique.ROOT / "build/screenshots"
AXE = boutique.ROOT / "web/node_modules/axe-core/axe.min.js"
SINCE, UNTIL = "2026-01-28T15:00:00+01:00", "2026-01-28T16:29:59+01:00"
AFTERNOON = f"since={quote('2026-01-28T12:00:00+01:00')}&until={quote('2026-01-28T19:59:59+01:00')}"
STRICTER = """\
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: cartservice}
spec:
  podSelector: {matchLabels: {app: cartservice}}
  policyTypes: [Ingress, Egress]
"""


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    return tmp_path_factory.mktemp("export")


@pytest.fixture(scope="module")
def flows(directory):
    return boutique_days.write(directory)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def page(directory, flows):
    inputs = (f"--from-dir={directory / 'objects.yaml'}", f"--flows={directory / 'flows'}")
    async with (
        chromium(directory) as browser,
        console("console", "--port=0", *inputs) as address,
        opened(browser, address, timezone_id="Europe/Berlin") as page,
    ):
        await page.get_by_role("navigation").wait_for()
        yield page


async def show(page, fragment, selector=".flows tbody tr"):
    await page.set_viewport_size({"width": 1440, "height": 900})
    await page.goto(f"{page.url.partition('#')[0]}#/{fragment}")
    await page.reload()
    await page.locator(selector).first.wait_for()
    await page.locator(".bars rect").first.wait_for()


async def drag(page, first_minute, last_minute):
    box = await page.locator(".bars").bounding_box()
    start, end = (box["x"] + box["width"] * minute / MINUTES for minute in (first_minute, last_minute))
    await page.mouse.move(start, box["y"] + 10)
    await page.mouse.down()
    await page.mouse.move(end, box["y"] + 10, steps=3)
    await page.mouse.up()


async def test_a_drag_over_the_drops_selects_their_period_for_all_views(page, flows):
    await show(page, "flows")
    await expect(page.locator(".bars rect.dropped")).to_have_count(6)  # three nights, and three half hours
    await drag(page, OUTAGE.stop - 15, OUTAGE.start + 15)
    await expect(page.get_by_label("Since")).to_have_value(SINCE)
    await expect(page.get_by_label("Until")).to_have_value(UNTIL)
    in_outage = [flow for flow in flows if (flow.time - START) // timedelta(minutes=1) in OUTAGE]
    drops = sum(flow.verdict == "dropped" for flow in in_outage)
    dropped = page.locator(".flows tbody tr").filter(has_text="dropped")
    await expect(dropped).to_have_count(1)
    await expect(dropped).to_contain_text(re.compile(f"checkoutservice.*paymentservice.*{drops}16:29:..2026-01-28"))

    await page.get_by_role("button", name="Magnify").click()
    await expect(page.locator(".caption")).to_contain_text(f"{len(in_outage) - drops} allowed{drops} dropped")
    for view in ("Overview", "What-if", "Suggest"):
        await page.get_by_role("link", name=view).click()
        await expect(page).to_have_title(re.compile(view))
    await page.get_by_label("Namespace").fill("boutique")
    await page.get_by_role("button", name="Suggest").click()
    await expect(page.locator(".command code")).to_contain_text(f"--since={SINCE} --until={UNTIL}")
    during = await page.locator(".manifest").inner_text()
    await page.get_by_role("button", name="Reset").click()
    await expect(page.locator(".command code")).not_to_contain_text("--since")
    await expect(page.locator(".manifest")).to_contain_text("app: paymentservice")
    assert (await page.locator(".manifest").inner_text()).count("app: paymentservice") > during.count("app: payment")


async def test_a_heading_sorts_its_column_in_both_directions(page):
    await show(page, "flows")
    await expect(page.locator(".flows tbody tr").nth(14)).to_be_in_viewport(ratio=0.99)
    for is_descending in (True, False):
        await page.get_by_role("link", name="Count").click()

        async def is_sorted(reverse=is_descending):
            counts = [int(text.replace(",", "")) for text in await page.locator("td.number").all_inner_texts()]
            return counts == sorted(counts, reverse=reverse)

        await until(is_sorted)


async def test_a_group_leads_to_an_address_and_its_details_to_the_record(page, flows):
    visits = [flow for flow in flows if flow.source.address.startswith("203.0.113.")]
    await show(page, "flows")
    await page.get_by_text(f"{len({flow.source.address for flow in visits})} outside addresses").click()
    await expect(page.locator(".panel .labels")).to_contain_text("app=frontend")
    link = page.locator(".addresses a").first
    address = await link.inner_text()
    await link.click()
    await expect(page.locator(".flows tbody tr")).to_have_count(1)
    await page.locator("a.opens").press("Enter")
    latest = max((flow for flow in visits if flow.source.address == address), key=lambda flow: flow.time)
    assert json.loads(await page.locator(".record").inner_text()) == json.loads(latest.to_json())
    await page.keyboard.press("Escape")
    await expect(page.locator(".panel")).to_have_count(0)


async def test_the_widest_arrow_has_the_most_flows(page, flows):
    await show(page, "flows?show=map", "a.service")
    widths = await page.locator(".arrow path").evaluate_all("all => all.map(it => parseFloat(it.style.strokeWidth))")
    counts = await page.locator(".arrow .volume").all_text_contents()
    busiest = sum(flow.source.workload == "loadgenerator" for flow in flows)
    assert counts[widths.index(max(widths))] == f"{busiest / 1000:.1f}K"
    assert max(widths) > 2 * min(widths)


VIEWS = {
    "flows": ("flows?namespace=boutique", ".flows tbody tr"),
    "details": (f"flows?namespace=boutique&{AFTERNOON}", ".flows tbody tr"),
    "addresses": ("flows?namespace=boutique&sort=-count", ".flows tbody tr"),
    "map": ("flows?namespace=boutique&show=map", "a.service"),
    "what-if": (f"what-if?namespace=boutique&manifest={quote(STRICTER)}&{AFTERNOON}", ".changes"),
    "suggest": ("suggest?namespace=boutique", ".manifest"),
}
OPENED_ROWS = {"details": "dropped", "addresses": "outside addresses"}


@pytest.mark.parametrize("view", VIEWS)
async def test_each_view_of_three_days_fits_the_width_and_passes_axe(page, view):
    """It also writes the screenshots."""
    await show(page, *VIEWS[view])
    if view in OPENED_ROWS:
        await page.locator(".flows tbody").get_by_text(OPENED_ROWS[view]).first.click()
        await page.locator(".panel").wait_for()
    await page.mouse.move(0, 0)
    await page.evaluate(AXE.read_text())
    for width, scheme in itertools.product((1440, 800), ("light", "dark")):
        await page.set_viewport_size({"width": width, "height": 900})
        await page.emulate_media(color_scheme=scheme)
        violations = (await page.evaluate("axe.run({preload: false, resultTypes: ['violations']})"))["violations"]
        await page.screenshot(path=SCREENSHOTS / f"days-{view}-{width}-{scheme}.png", caret="initial")
        assert {violation["id"]: violation["nodes"][0]["html"] for violation in violations} == {}
        assert await page.locator("main").evaluate("main => main.scrollWidth <= main.clientWidth")
