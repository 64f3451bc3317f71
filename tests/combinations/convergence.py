"""Waits until a cluster's objects are in force, as their statuses, `doctor` and OVN report it.

A packet that must be blocked is sent only once, so everything that carries it must have the edits by then.
"""

from __future__ import annotations

import asyncio
import logging

from ovnbridge_lab.cluster import API_PORT
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.processes import SLOWDOWN

from ovnbridge.model import resource as kinds
from tests.combinations.addresses import NODES
from tests.combinations.expectations import losing_rules, overridden_rules
from tests.combinations.forwarding import backends_of
from tests.combinations.manifests import manifests_of
from tests.combinations.model import Attachment, LostUplink, Service
from tests.combinations.violations import CannotContinue, Symptom, Violation

UNSCALED_SECONDS = 90
SECONDS = UNSCALED_SECONDS * SLOWDOWN
_WITH_READY_CONDITION = (kinds.POD, kinds.SUBNET, kinds.VPC_EGRESS_GATEWAY)
_WITH_READY_FIELD = (
    *(kinds.OVN_EIP, kinds.OVN_FIP, kinds.OVN_SNAT_RULE, kinds.OVN_DNAT_RULE, kinds.VPC_NAT_GATEWAY),
    *(kinds.IPTABLES_EIP, kinds.IPTABLES_FIP_RULE, kinds.IPTABLES_SNAT_RULE, kinds.IPTABLES_DNAT_RULE),
)

log = logging.getLogger(__name__)


async def converge(lab, commands, cluster, deleted):
    """Wait for a cluster from which the objects `deleted` go. Raises CannotContinue."""
    await _until_none(lab, Symptom.NOT_CONVERGED, lambda: _pending_objects(lab, cluster, deleted))
    await _until_none(lab, Symptom.DOCTOR_DISAGREES, lambda: _unexpected_findings(commands, cluster))
    await reach_nodes(lab)


async def reach_nodes(lab):
    """Wait until the agents and OVN have handled what the controller has written."""
    await _until_none(lab, Symptom.NOT_CONVERGED, lambda: _undelivered_events(lab))
    await _until_none(lab, Symptom.NOT_CONVERGED, lambda: _busy_roles(lab))
    await synchronize(lab)


async def synchronize(lab):
    """Wait until every node has the flows of OVN's databases, also in its datapath's cache."""

    async def nodes_behind():
        await _check_daemons(lab)
        try:
            await lab.nbctl("--wait=hv", "sync")
        except LabError as error:
            return [("OVN", str(error))]
        return []

    await _until_none(lab, Symptom.NOT_CONVERGED, nodes_behind)
    await asyncio.gather(*(lab.appctl(node, "ovs-vswitchd", "revalidator/purge") for node in NODES))


async def stored_objects(lab, keys):
    """Return the stored object of each key that has one."""
    resources = {key.resource for key in keys}
    stored = {}
    for resource in resources:
        for item in await lab.items(resource):
            stored[resource, item["metadata"].get("namespace", ""), item["metadata"]["name"]] = item
    return {key: stored[key] for key in keys if key in stored}


def is_ready(key, stored):
    status = stored.get("status") or {}
    if key.resource in _WITH_READY_FIELD:
        return bool(status.get("ready"))
    return any(entry["type"] == "Ready" and entry["status"] == "True" for entry in status.get("conditions") or ())


async def _until_none(lab, symptom, problems_of):
    """Poll until there is no problem. Each is a pair of a subject and a description."""
    deadline = asyncio.get_running_loop().time() + SECONDS
    pause = 0.05
    while problems := await problems_of():
        await _check_daemons(lab)
        if asyncio.get_running_loop().time() > deadline:
            details = "; ".join(description for _, description in problems)
            if waiting := await _waiting_pods(lab):
                details += f"\n{await lab.why(waiting, SECONDS)}"
            raise CannotContinue(Violation(symptom, problems[0][0], details))
        if pause == 1:
            log.info("waiting: %s", problems[0][1])
        await asyncio.sleep(pause)
        pause = min(1.5 * pause, 1)


async def _waiting_pods(lab):
    return [pod for pod in await lab.items(kinds.POD) if pod["status"].get("phase") != "Running"]


async def _check_daemons(lab):
    """The lab restarts no daemon, so nothing converges after a crash."""
    for component in (await lab.status())["components"]:
        if component["state"] != "running":
            log_tail = lab.remote.paths.log(component["name"]).read_text(errors="replace")[-2000:]
            daemon = component["name"].partition("-node")[0]
            raise CannotContinue(Violation(Symptom.DAEMON_EXITED, daemon, f"{component['state']}\n{log_tail}"))


async def _pending_objects(lab, cluster, deleted):
    not_in_force = losing_rules(cluster) | overridden_rules(cluster)
    keys = [key for key in manifests_of(cluster) if key.resource in (*_WITH_READY_CONDITION, *_WITH_READY_FIELD)]
    stored = await stored_objects(lab, [*keys, *deleted])
    problems = [(key.resource.kind, f"{key} is not deleted") for key in deleted if key in stored]
    for key in keys:
        if key.name not in not_in_force and not _is_in_force(key, stored.get(key, {})):
            problems.append((key.resource.kind, f"{key} is not ready: {_reasons(stored.get(key, {}))}"))
    return problems + await _pending_endpoints(lab, cluster)


def _reasons(stored):
    conditions = (stored.get("status") or {}).get("conditions") or ()
    return [entry.get("message") or entry["type"] for entry in conditions if entry["status"] == "False"]


def _is_in_force(key, stored):
    if not is_ready(key, stored):
        return False
    if key.resource in (kinds.VPC_NAT_GATEWAY, kinds.VPC_EGRESS_GATEWAY):
        return stored["status"].get("replicas") == stored["spec"]["replicas"]
    return True


async def _pending_endpoints(lab, cluster):
    listed = {}
    for endpoint_slice in await lab.items(kinds.ENDPOINT_SLICE):
        service = endpoint_slice["metadata"]["labels"].get("kubernetes.io/service-name")
        for endpoint in endpoint_slice.get("endpoints") or ():
            if endpoint["conditions"].get("ready"):
                listed.setdefault(service, set()).update(endpoint["addresses"])
    problems = []
    for service in cluster.all(Service):
        families = cluster.subnet_of(service).families
        wanted = {str(cluster.address_of(pod, family)) for pod in backends_of(cluster, service) for family in families}
        if listed.get(service.name, set()) != wanted:
            problems.append(("EndpointSlice", f"Service {service.name} has the endpoints {listed.get(service.name)}"))
    return problems


async def _unexpected_findings(commands, cluster):
    """Return what `doctor` finds. That includes each write that the controller has yet to make."""
    report = await commands.run("doctor")
    if "error" in report:
        return [("doctor", report["error"])]
    faulty = losing_rules(cluster) | overridden_rules(cluster)
    if cluster.all(LostUplink):
        faulty |= {attachment.vpc for attachment in cluster.all(Attachment, bfd=True)}
    problems = []
    for finding in report["findings"]:
        names = {text.rpartition(" ")[2] for text in finding["objects"]}
        expected = finding["check"] != "drift" and not names.isdisjoint(faulty)
        if finding["severity"] != "note" and not expected:
            problems.append((finding["check"], f"{', '.join(finding['objects'])}: {finding['message']}"))
    return problems


async def _undelivered_events(lab):
    """Return the API server's connections with unacknowledged data.

    After a node is reconnected, TCP delays its watch events until the next retransmission. Its agent is idle meanwhile.
    """
    sockets = await lab.central_exec("ss", "-Htn", "state", "established", "sport", "=", str(API_PORT))
    problems = []
    for line in sockets.stdout.splitlines():
        _, unacknowledged, _, peer = line.split()
        if int(unacknowledged):
            problems.append(("API server", f"{peer} has not acknowledged {unacknowledged} bytes"))
    return problems


async def _busy_roles(lab):
    try:
        await lab.wait_until_idle()
    except LabError as error:
        return [("agent", str(error))]
    return []
