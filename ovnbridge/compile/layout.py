"""Decides `--nb-layout=auto`, and finds the rows that a change of layout must delete at once.

A new cluster gets the large layout, and an existing one keeps its own. The default Vpc records the layout in an
annotation. Without it, the cluster has the standard layout.
"""

from __future__ import annotations

from typing import Final

import msgspec

from ovnbridge.compile.options import AUTO_LAYOUT, LARGE, STANDARD, Options
from ovnbridge.engine.desired import DesiredStore
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.ovn import Key

ANNOTATION: Final = "ovnbridge.io/nb-layout"
_SET_SUFFIXES: Final = ("_ip4", "_ip6")


def decided(options: Options, default_vpc: Vpc | None) -> Options:
    """Return the options with `standard` or `large` in place of `auto`."""
    if options.nb_layout != AUTO_LAYOUT:
        return options
    is_large = default_vpc is None or default_vpc.metadata.annotation(ANNOTATION) == LARGE
    return msgspec.structs.replace(options, nb_layout=LARGE if is_large else STANDARD)


def is_replaced(desired: DesiredStore, table: str, key: Key) -> bool:
    """Return whether a port group or an address set has the name, in SB, of a desired row of the other table.

    ovn-northd derives the address sets NAME_ip4 and NAME_ip6 from a port group. While NB also has an address set with
    such a name, SB rejects every transaction of ovn-northd. So the deletion of the replaced row must wait for nothing.
    """
    name = str(key)
    if table == "Port_Group":
        return any(desired.row("Address_Set", name + suffix) is not None for suffix in _SET_SUFFIXES)
    if table == "Address_Set" and name.endswith(_SET_SUFFIXES):
        group = name.rpartition("_")[0]
        return desired.row("Port_Group", group) is not None
    return False
