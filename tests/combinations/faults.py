"""Injects the fault of a step, and ends it."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import uuid

from ovnbridge_lab.processes import SLOWDOWN

from ovnbridge.model.resource import POD, SUBNET
from tests.combinations.forwarding import Hop
from tests.combinations.model import GATEWAY_NAMESPACE, NatGateway
from tests.combinations.steps import FaultKind
from tests.support.waiting import until

_OUTAGE_SECONDS = 4 * SLOWDOWN
"""Longer than three BFD intervals, so that every peer notices."""
_TRANSLATED_BY_OVN = {Hop.OVN_SNAT, Hop.OVN_FIP, Hop.OVN_DNAT}
_GATEWAY_PODS = {Hop.NAT_GATEWAY, Hop.EGRESS_GATEWAY}


def may_end_connections(fault, route):
    """Return whether the manual allows a fault to end an open connection: a fail-over loses conntrack entries."""
    hops = set(route.hops)
    match fault and fault.kind:
        case FaultKind.CUT_NODE:
            return bool(hops & (_TRANSLATED_BY_OVN | _GATEWAY_PODS))
        case FaultKind.PAUSE_BFD:
            return bool(hops & _TRANSLATED_BY_OVN)
        case FaultKind.DELETE_GATEWAY_POD:
            return bool(hops & _GATEWAY_PODS)
    return False


@contextlib.asynccontextmanager
async def injected(testbed, cluster, fault):
    lab = testbed.lab
    async with contextlib.AsyncExitStack() as repairs:
        match fault and fault.kind:
            case FaultKind.KILL:
                component = lab.component(fault.target)
                await component.kill()
                repairs.push_async_callback(component.restart)
            case FaultKind.DROP_WATCHES:
                await lab.faults("drop_watches")
            case FaultKind.CUT_NODE:
                await testbed.shell("fabric", f"ip link set u-{fault.target} nomaster")
                repairs.push_async_callback(testbed.shell, "fabric", f"ip link set u-{fault.target} master underlay")
                await _delay_subnet_events(lab)
                await asyncio.sleep(_OUTAGE_SECONDS)
            case FaultKind.PAUSE_BFD:
                for peer in testbed.bfd_peers:
                    peer.send_signal(signal.SIGSTOP)
                    repairs.callback(peer.send_signal, signal.SIGCONT)
                await asyncio.sleep(_OUTAGE_SECONDS)
            case FaultKind.DELETE_GATEWAY_POD if fault.target in cluster:
                await _delete_gateway_pod(lab, cluster[fault.target])
        yield


async def _delay_subnet_events(lab):
    """Cause a watch event that the disconnected node cannot receive. TCP then backs off, as in a busy cluster."""
    annotations = {"example.com/edit": str(uuid.uuid4())}
    await (await lab.client()).patch(SUBNET, "", "ovn-default", {"metadata": {"annotations": annotations}})


async def _delete_gateway_pod(lab, gateway):
    async def own_pods():
        prefix = f"vpc-nat-gw-{gateway.name}" if isinstance(gateway, NatGateway) else gateway.name
        pods = [pod["metadata"] for pod in await lab.items(POD, GATEWAY_NAMESPACE)]
        return {pod["uid"]: pod["name"] for pod in pods if pod["name"].startswith(prefix)}

    async def is_gone():
        return uid not in await own_pods()

    uid, name = next(iter((await own_pods()).items()))
    await (await lab.client()).delete(POD, GATEWAY_NAMESPACE, name)
    await until(is_gone, f"pod {name} is deleted", timeout=90)
