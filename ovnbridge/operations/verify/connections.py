"""Tests what a NetworkClass permits beyond a network: a public address, a peering and a VPN."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import Final

from ovnbridge.model.crd.tenant import NetworkClass
from ovnbridge.operations.installation.cluster import Json, name_of
from ovnbridge.operations.verify import checks, manifests
from ovnbridge.operations.verify.causes import Cause
from ovnbridge.operations.verify.checks import Check, Plan
from ovnbridge.operations.verify.report import Test
from ovnbridge.operations.verify.runner import Run
from ovnbridge.probe.attempts import Attempt

_REMEDY: Final = "check the class's externalSubnet and the gateway nodes, and run `ovnbridge doctor`"


async def check(run: Run, plan: Plan, tenants: tuple[str, str], network_class: NetworkClass) -> None:
    """Order each that the class permits for the first tenant, and test it."""
    first, second = tenants
    servers = plan.pods_of(first)
    spec = network_class.spec
    if not servers or not plan.pods_of(second):
        return
    vpn = await run.cluster.put(manifests.vpn(first)) if spec.vpn else None
    if spec.public_addresses:
        address = await run.cluster.put(manifests.public_address(first, name_of(servers[0].pod)))
        if ready := await _with_condition(run, checks.PUBLIC, address, "Ready"):
            listed = plan.public_address(servers[0], ready["status"]["addresses"])
            await run.check("a public address", listed)
            await run.check("its other ports", list(map(_to_unlisted_port, listed)), once=True)
    if _peers_with_itself(network_class):
        await _check_peering(run, plan, tenants, has_pools=bool(spec.pools))
    if vpn is not None:
        await _with_condition(run, checks.VPN, vpn, "Ready")


def _to_unlisted_port(control: Check) -> Check:
    attempt = Attempt("tcp", control.attempt.host, manifests.GUARDED_PORT)
    return replace(control, attempt=attempt, is_closed=True, needs=(control,))


def _peers_with_itself(network_class: NetworkClass) -> bool:
    """Return whether two networks of a class may peer."""
    rules = network_class.spec.peering
    return rules is not None and (rules.classes is None or network_class.metadata.name in rules.classes)


async def _check_peering(run: Run, plan: Plan, tenants: tuple[str, str], *, has_pools: bool) -> None:
    if not has_pools:
        run.skip(checks.PEERING, "both networks have the same CIDR, because the class has no pools")
        return
    first, second = map(manifests.network_of, tenants)
    for network, peer in ((first, tenants[1]), (second, tenants[0])):
        await run.cluster.patch(network, {"spec": {"peers": [{"namespace": peer, "name": manifests.NETWORK}]}})
    if await _with_condition(run, checks.PEERING, first, "Peering"):
        opened = plan.peering(*tenants)
        await run.check("a peering", opened)
        await run.cluster.patch(second, {"spec": {"peers": None}})
        ended = (replace(one, target=f"{one.target} after the peering", is_closed=True, needs=(one,)) for one in opened)
        await run.check("its end", list(ended))


async def _with_condition(run: Run, group: str, manifest: Json, condition: str) -> Json | None:
    """Wait until an object's condition is true, and return the object. Record that as a test."""
    current: Json = {}

    async def remaining() -> list[str]:
        current.update(await run.cluster.current(manifest) or {})
        found = [one for one in current.get("status", {}).get("conditions", ()) if one["type"] == condition]
        if not found:
            return ["the controller has not answered"]
        return [f"{one['reason']}: {one.get('message', '')}" for one in found if one["status"] != "True"]

    with suppress(TimeoutError):
        await run.cluster.wait(f"the {manifest['kind']} works", remaining)
    name = f"the {manifest['kind']} of tenant a has the condition {condition}"
    if problems := await remaining():
        run.fail(Test(group, name, "failed", "it is not true"), lambda _: Cause(problems[0], _REMEDY))
        return None
    run.tests.append(Test(group, name, "passed"))
    return current
