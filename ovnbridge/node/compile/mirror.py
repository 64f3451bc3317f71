"""Copies of what pods send and receive, for whoever listens on the node's mirror interface, or elsewhere.

Pods ask for it by an annotation, at any time; a flag of the agent asks for all of them. The annotation may name a
machine that gets the copies through a tunnel, with the number that it knows them by: `gre://192.0.2.9/7`,
`erspan://[2001:db8::9]/7`.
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
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Index
from ovnbridge.model.kube import Pod
from ovnbridge.model.mirror import tunnel
from ovnbridge.model.names import annotation
from ovnbridge.model.ovn import Atom, Columns, Ref
from ovnbridge.model.resource import POD
from ovnbridge.node.compile.options import OPTIONS, options
from ovnbridge.node.compile.rows import link, port
from ovnbridge.node.compile.switch import PORTS_OF, PodPort
from ovnbridge.node.names import INTEGRATION_BRIDGE, owners, provider_of

__all__ = ["FEATURE", "MIRROR", "tunnel"]

MIRROR: Final = "m0"
_HERE: Final = "true"
_TUNNEL: Final = "copy-"
"""How names of tunnels and their mirrors begin."""
_ASKING: Final = "mirrored-pods"


def _asks(pod: Pod) -> tuple[str, ...]:
    notes = pod.metadata.all_annotations()
    return ("",) if any(key.endswith("/mirror") and text for key, text in notes.items()) else ()


def _copied(reader: Reader) -> Mapping[str, set[Atom]]:
    """Ports of the interfaces that the annotations are about, by what these say."""
    copied: dict[str, set[Atom]] = {}
    for pod in filter(None, (reader.get(Pod, key) for key in reader.by(_ASKING, ""))):
        for name in (name for owner in owners([pod]) for name in reader.by(PORTS_OF, owner)):
            if found := reader.get(PodPort, name):
                asked = pod.metadata.annotation(annotation("mirror", provider_of(found.ids)))
                target, grants = tunnel(asked), reader.query(published_grants, pod.metadata.namespace)
                if target is None or grants.may_mirror_to(target["remote_ip"]):
                    copied.setdefault(asked, set()).add(Ref("Port", name))
    return copied


def _mirrors(reader: Reader, _: str) -> Iterator[Item]:
    output, everything, copied = options(reader).mirror, options(reader).mirror_all, reader.query(_copied)
    here = copied.get(_HERE, set())
    if output and (everything or here):
        yield from port(output, {}, type="internal")
        yield link(output)
        yield _mirror(MIRROR, output, set() if everything else here, select_all=everything)
    for asked, ports in copied.items():
        if found := tunnel(asked):
            name = f"{_TUNNEL}{hashlib.blake2s(asked.encode(), digest_size=5).hexdigest()}"
            kind, more = found["type"], {key: value for key, value in found.items() if key != "type"}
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


def _own(row: ActualRow) -> bool:
    return row.columns["name"] == MIRROR or _to_elsewhere(row)


def _to_elsewhere(row: ActualRow) -> bool:
    return str(row.columns["name"]).startswith(_TUNNEL)


FEATURE = Feature(
    name="mirror",
    kinds=(Kind(POD, Pod),),
    units=(Unit("mirror", OPTIONS, _mirrors),),
    indexes=(Index(_ASKING, "Pod", _asks), GRANTS),
    owns={"Mirror": _own, "Port": _to_elsewhere},
)
