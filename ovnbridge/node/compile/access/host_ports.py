"""Leads the `hostPort`s of pods with cluster access into their VPCs.

The portmap plug-in translates them too, but only to an address, which the node would route into the default VPC. These
rules run first.
"""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.kube import ContainerPort, Pod
from ovnbridge.model.service import Backend
from ovnbridge.node.compile import host_port_rights, own_ports
from ovnbridge.node.compile.access import links, marks, records
from ovnbridge.node.compile.access.services import keep_source_rule
from ovnbridge.node.compile.rows import chain, element, entry
from ovnbridge.node.compile.service_chains import PROTOCOLS
from ovnbridge.node.compile.subnets import family, keyword


def pod(reader: Reader, key: str) -> Iterator[Item]:
    """Yield a chain and a map entry for each host port of a pod. The kubelet gives a port to one pod at a time."""
    found = reader.get(Pod, key)
    if found is None:
        return
    ports = own_ports.free_host_ports(reader, found)
    if not ports:
        return
    for attachment in reader.query(records.attachments, key):
        if attachment.vpc and attachment.is_primary:
            for port in ports:
                yield from _host_port(reader, attachment, port)


def _host_port(reader: Reader, attachment: records.Attachment, port: ContainerPort) -> Iterator[Item]:
    number = int(family(attachment.address))
    way = reader.query(links.way_into, attachment.vpc)
    if way is None or port.protocol not in PROTOCOLS or (port.host_ip and address.host_family(port.host_ip) != number):
        return
    word = keyword(number)
    protocol = port.protocol.lower()
    backend = Backend(attachment.address, port.container_port)
    name = f"host-port.{way.number}.{attachment.address.replace(':', '-')}.{protocol}.{port.container_port}"
    rules = [way.translation(protocol, word, backend)]
    if keeps_source := reader.query(keep_source_rule, attachment.vpc, number, False):
        rules.insert(0, f"fib saddr type != local {keeps_source}")
    yield chain(name, rules)
    if port.host_ip in host_port_rights.ANY_ADDRESS:
        yield entry(f"{marks.HOST_PORTS}{number}", element(protocol, port.host_port), f"goto {name}")
    else:
        key = element(port.host_ip, protocol, port.host_port)
        yield entry(f"{marks.ADDRESSED_HOST_PORTS}{number}", key, f"goto {name}")
