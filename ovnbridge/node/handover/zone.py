"""Lists and writes the conntrack zone of a port, on both datapaths.

Only a packet can add an entry to the userspace datapath. So the agent gives Open vSwitch empty packets whose actions
commit them, and output nothing. Their sequence numbers are not the connection's. The kernel datapath checks none in an
established connection, and the agent turns that check off in the userspace datapath.

A reversed entry returns with the server's next packet, so deleting it first would be a race. The flag `force` replaces
it in one step, but only with an entry for the same packet. For a translated connection that is a placeholder, which
keeps the server's packets from creating an entry until the right one exists.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from ovnbridge.model.address import host_port
from ovnbridge.node.handover.entries import Connection, Missing
from ovnbridge.node.linux import commands, packets
from ovnbridge.node.linux.conntrack import PROTOCOL_NUMBERS, Ends, opposite
from ovnbridge.node.names import INTEGRATION_BRIDGE
from ovnbridge.node.ovs import LocalSwitch, appctl

_BATCH: Final = 200
"""The entries in one bundle. ovs-vswitchd serves no other request meanwhile."""
_USERSPACE: Final = "netdev@ovs-netdev"


class Zone:
    """The zone that ovn-controller has given a port. All methods raise OSError."""

    def __init__(self, switch: LocalSwitch, port: str) -> None:
        self._switch = switch
        self._port = port

    @property
    def _argument(self) -> str:
        """Read the number for each command, because another port can get it when this one is gone."""
        bridge = self._switch.bridge(INTEGRATION_BRIDGE)
        number = bridge["external_ids"].get(f"ct-zone-{self._port}") if bridge else None
        if not number:
            raise OSError(f"port {self._port} has no conntrack zone")
        return f"zone={int(number)}"

    async def listing(self) -> str:
        """Return the entries, one in a line. The kernel's table can be large, so ovs-vswitchd does not read it."""
        if self._switch.userspace:
            return await appctl("dpctl/dump-conntrack", _USERSPACE, self._argument)
        done = await commands.complete("ovs-dpctl", "dump-conntrack", "system@ovs-system", self._argument)
        if done.status:
            raise OSError(done.error.strip())
        return done.output.decode()

    async def add(self, entries: Sequence[Missing]) -> None:
        """Add entries, in place of those that conflict with them."""
        if entries and self._switch.userspace:
            await appctl("dpctl/ct-disable-tcp-seq-chk", _USERSPACE)
        for start in range(0, len(entries), _BATCH):
            await self._add_batch(entries[start : start + _BATCH])

    async def _add_batch(self, entries: Sequence[Missing]) -> None:
        for entry in entries:
            if entry.wrong is not None:
                await self._delete(entry.wrong.protocol, entry.wrong.original)
        zone = self._argument
        lines = [line for entry in entries for line in _packet_outs(entry, zone)]
        await commands.ofctl("bundle", INTEGRATION_BRIDGE, "-", text="\n".join(lines))
        for entry in filter(_needs_placeholder, entries):
            await self._delete(entry.connection.protocol, opposite(entry.connection.reply))

    async def _delete(self, protocol: str, ends: Ends) -> None:
        field = "ct_ipv6" if ":" in ends.source else "ct_nw"
        hosts = f"{field}_src={ends.source},{field}_dst={ends.destination}"
        ports = (
            f"ct_nw_proto={PROTOCOL_NUMBERS[protocol]},ct_tp_src={ends.source_port},ct_tp_dst={ends.destination_port}"
        )
        await appctl("dpctl/flush-conntrack", self._argument, f"{hosts},{ports}")


def _needs_placeholder(entry: Missing) -> bool:
    return entry.is_reversed and entry.connection.is_translated


def _packet_outs(entry: Missing, zone: str) -> Iterator[str]:
    connection = entry.connection
    original, reply = connection.original, connection.reply
    if _needs_placeholder(entry):
        nowhere = host_port(original.source, reply.source_port)
        yield _packet_out(connection, opposite(reply), f"commit,force,{zone},nat(dst={nowhere})")
    nat = f"nat(dst={host_port(reply.source, reply.source_port)})," if connection.is_translated else ""
    marks = f"set_field:{connection.mark}->ct_mark,set_field:{connection.labels}->ct_label"
    yield _packet_out(connection, original, f"commit,force,{zone},{nat}exec({marks})")
    # An entry gets the long timeout of an established connection after a packet in each direction.
    yield _packet_out(connection, reply, zone)
    yield _packet_out(connection, original, zone)


def _packet_out(connection: Connection, ends: Ends, ct: str) -> str:
    frame = packets.empty_segment(PROTOCOL_NUMBERS[connection.protocol], ends)
    return f"packet-out in_port=controller packet={frame.hex()} actions=ct({ct})"
