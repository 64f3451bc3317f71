"""Mirrors pod traffic to the node's mirror interface or to a remote collector.

A pod annotation enables mirroring at any time, and an agent flag enables it for all pods. The annotation may name a
collector and a tunnel key, such as `gre://192.0.2.9/7` or `erspan://[2001:db8::9]/7`.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.grants import INDEX as GRANTS
from ovnbridge.engine.grants import published_grants
from ovnbridge.engine.items import Item, Row
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.kube import Pod
from ovnbridge.model.mirror import tunnel
from ovnbridge.model.names import annotation
from ovnbridge.model.ovn import Atom, Columns, Ref
from ovnbridge.model.resource import POD
from ovnbridge.node.compile.options import OPTIONS, options
from ovnbridge.node.compile.pod_interfaces import PORTS_OF
from ovnbridge.node.compile.rows import link, port
from ovnbridge.node.compile.switch import PodPort
from ovnbridge.node.names import INTEGRATION_BRIDGE, configures, owners, provider_of

__all__ = ["FEATURE", "MIRROR", "tunnel"]

MIRROR: Final = "m0"
_HERE: Final = "true"
_TUNNEL: Final = "copy-"
"""The name prefix of the tunnel ports and their mirrors."""
_MIRRORED: Final = "mirrored-pods"


def _mirror_index(pod: Pod) -> tuple[str, ...]:
    annotated = pod.metadata.all_annotations()
    return ("",) if any(key.endswith("/mirror") and text for key, text in annotated.items()) else ()


@memoised
def _mirrored_ports(reader: Reader) -> Mapping[str, set[Atom]]:
    """Return the OVS ports to mirror, grouped by the value of their mirror annotation."""
    mirrored: dict[str, set[Atom]] = {}
    for pod in filter(None, (reader.get(Pod, key) for key in reader.by(_MIRRORED, ""))):
        for name, value in _mirror_requests(reader, pod):
            target = tunnel(value)
            grants = reader.query(published_grants, pod.metadata.namespace)
            if target is None or grants.may_mirror_to(target["remote_ip"]):
                mirrored.setdefault(value, set()).add(Ref("Port", name))
    return mirrored


def _mirror_requests(reader: Reader, pod: Pod) -> Iterator[tuple[str, str]]:
    """Yield each port of a pod, with the value of its mirror annotation."""
    for owner in owners([pod]):
        for name in reader.by(PORTS_OF, owner):
            pod_port = reader.get(PodPort, name)
            if pod_port and configures(pod, pod_port.ids):
                yield name, pod.metadata.annotation(annotation("mirror", provider_of(pod_port.ids)))


def _mirrors(reader: Reader, _: str) -> Iterator[Item]:
    output = options(reader).mirror
    everything = options(reader).mirror_all
    mirrored = reader.query(_mirrored_ports)
    here = mirrored.get(_HERE, set())
    if output and (everything or here):
        yield from port(output, {}, type="internal")
        yield link(output)
        yield _mirror(MIRROR, output, set() if everything else here, select_all=everything)
    for value, ports in mirrored.items():
        if target := tunnel(value):
            name = f"{_TUNNEL}{hashlib.blake2s(value.encode(), digest_size=5).hexdigest()}"
            kind = target["type"]
            more = {key: value for key, value in target.items() if key != "type"}
            yield from port(name, {}, type=kind, options=more)
            yield _mirror(name, name, ports)


def _mirror(name: str, output: str, ports: Iterable[Atom], *, select_all: bool = False) -> Row:
    columns: Columns = {
        "name": name,
        "output_port": Ref("Port", output),
        "select_all": select_all,
        "select_src_port": frozenset(ports),
        "select_dst_port": frozenset(ports),
    }
    return Row("Mirror", name, columns, Ref("Bridge", INTEGRATION_BRIDGE))


def _is_owned(row: ActualRow) -> bool:
    return row.columns["name"] == MIRROR or _is_tunnel(row)


def _is_tunnel(row: ActualRow) -> bool:
    return str(row.columns["name"]).startswith(_TUNNEL)


FEATURE = Feature(
    name="mirror",
    kinds=(Kind(POD, Pod),),
    units=(Unit("mirror", OPTIONS, _mirrors),),
    indexes=(Index(_MIRRORED, "Pod", _mirror_index), GRANTS),
    owns={"Mirror": _is_owned, "Port": _is_tunnel},
)
