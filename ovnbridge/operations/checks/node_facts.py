"""Reads the state of Open vSwitch, ovn-controller, the kernel and the agent on this node. It changes nothing."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import msgspec

from ovnbridge.model.kube import Node
from ovnbridge.model.ovn import Key
from ovnbridge.node import daemons
from ovnbridge.node.cni.chain import InForce
from ovnbridge.node.compile.options import NodeOptions
from ovnbridge.node.dataplane.inspection import differences
from ovnbridge.node.dataplane.nftables import NftError
from ovnbridge.node.dataplane.ovs_reconciler import COLUMNS
from ovnbridge.node.linux import netns, snapshot
from ovnbridge.node.linux.netlink_socket import Netlink
from ovnbridge.node.linux.snapshot import HostState
from ovnbridge.node.linux.veth import read_link
from ovnbridge.node.names import NODE_INTERFACE, pod_of
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.node.plan import HostLink
from ovnbridge.operations.checks import offload
from ovnbridge.operations.checks.node import NodeFacts, Port
from ovnbridge.operations.findings import Facts
from ovnbridge.operations.plans.node import ask_agent, change_line, node_rows
from ovnbridge.operations.sources.files import InputError
from ovnbridge.operations.sources.live import SECONDS, Unreadable, loaded
from ovnbridge.ovn.control import ControlError, ask, control_socket
from ovnbridge.ovsdb.client import Database

_AGENT_SECONDS: Final = 2.0
_SETTINGS: Final = {"Open_vSwitch": ("other_config",)}


def ports_of(interfaces: Mapping[str, Mapping[str, Any]], exists: Callable[[str], bool]) -> Iterator[Port]:
    """Yield the pods' ports among the rows of the Interface table."""
    for row in interfaces.values():
        ids = row["external_ids"]
        if owner := pod_of(ids):
            path = ids.get("pod_netns", "")
            yield Port(
                name=row["name"],
                iface_id=ids.get("iface-id", ""),
                pod=owner,
                netns=path,
                netns_exists=not path or exists(path),
                error=row.get("error") or "",
                type=row.get("type") or "",
            )


async def collect(cluster: Facts, node: Node, remote: str, agent_port: int) -> NodeFacts:
    """Take a snapshot of this host."""
    host = await asyncio.to_thread(snapshot.read)
    facts = NodeFacts(name=node.metadata.name, host=host, links=host.links)
    if agent_port:
        problem = await _agent_problem(agent_port)
        facts = msgspec.structs.replace(facts, agent=problem or "", cni=await _cni_in_force(agent_port))
    database = Database(name="Open_vSwitch", remotes=[remote], columns=COLUMNS, leader_only=False)
    try:
        async with loaded(database, [remote]):
            pass
    except Unreadable as error:
        return msgspec.structs.replace(facts, switch_problem=str(error))
    ids: Mapping[str, str] = next((row["external_ids"] for row in database.rows["Open_vSwitch"].values()), {})
    interfaces = database.rows["Interface"]
    ports = tuple(ports_of(interfaces, netns.exists))
    requests = {row["name"]: row.get("mtu_request") or 0 for row in interfaces.values()}
    return msgspec.structs.replace(
        facts,
        ids=ids,
        bridges=frozenset(row["name"] for row in database.rows["Bridge"].values()),
        userspace=LocalSwitch(database).userspace,
        ports=ports,
        attached=frozenset(requests),
        kernel=await _pending_changes(cluster, _guessed_options(cluster, node, ids), database, agent_port),
        mtu_request=requests.get(NODE_INTERFACE, 0),
        links=await asyncio.to_thread(_with_links, host, ports),
        controller=await daemons.southbound_status(daemons.run_directories(remote)) or "",
        offload=await _offload_summary(remote) or "",
    )


def _guessed_options(cluster: Facts, node: Node, ids: Mapping[str, str]) -> NodeOptions:
    """Infer the agent's flags from the controller's flags and the external_ids of Open vSwitch."""
    given = cluster.options
    return NodeOptions(
        node_name=node.metadata.name,
        cluster_router=given.cluster_router,
        service_cidrs=given.service_cidrs,
        primary=not given.non_primary_cni_mode,
        encap_checksum=ids.get("ovn-encap-csum") != "false",
    )


async def _pending_changes(
    cluster: Facts, options: NodeOptions, database: Database, agent_port: int
) -> tuple[str, ...]:
    """Return the agent's pending changes to Open vSwitch and the kernel.

    If the agent does not answer, its units are run in this process.
    """
    if agent_port:
        with suppress(InputError):
            rows = await node_rows(agent_port, seconds=SECONDS)
            return tuple(_change_text(row.changes[-1], row.table, row.key) for row in rows if row.changes)
    try:
        changes = await differences(cluster.objects, options, database)
    except (OSError, NftError) as error:
        return (f"the kernel's rules cannot be read: {error}",)
    return tuple(_change_text(type(change).__name__.lower(), change.table, change.key) for change in changes)


def _change_text(verb: str, table: str, key: Key) -> str:
    return f"the agent would {change_line(verb, table, key)}"


def _with_links(host: HostState, ports: tuple[Port, ...]) -> dict[str, HostLink]:
    """Return the snapshot's links, with full details for those of pods' ports."""
    links = dict(host.links)
    with Netlink() as sock:
        for port in ports:
            link = read_link(sock, port.name)
            if link is not None:
                links[port.name] = link
            else:
                links.pop(port.name, None)
    return links


async def _agent_problem(port: int) -> str | None:
    """Return why the agent is not ready, or None if it is."""
    try:
        await ask_agent(port, "GET", "/readyz", _AGENT_SECONDS)
    except InputError as error:
        return str(error)
    return None


async def _cni_in_force(port: int) -> InForce:
    """Return the CNI configuration that the agent sees, or an empty one if it does not answer."""
    try:
        return msgspec.json.decode(await ask_agent(port, "POST", "/cni", _AGENT_SECONDS), type=InForce)
    except (InputError, msgspec.DecodeError):
        return InForce()


async def _offload_summary(remote: str) -> str | None:
    """Return what became of the datapath flows, or None unless Open vSwitch has `hw-offload`."""
    database = Database(name="Open_vSwitch", remotes=[remote], columns=_SETTINGS, leader_only=False)
    try:
        async with loaded(database, [remote]):
            pass
        if all(row["other_config"].get("hw-offload") != "true" for row in database.rows["Open_vSwitch"].values()):
            return None
        control = control_socket(Path(remote.removeprefix("unix:")).parent, "ovs-vswitchd")
        flows = await ask(control, "dpctl/dump-flows", "-m", seconds=SECONDS)
        return offload.summary(offload.count(flows))
    except Unreadable:
        return None
    except ControlError as error:
        return f"the datapath flows cannot be read: {error}"
