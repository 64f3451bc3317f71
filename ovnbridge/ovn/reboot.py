"""Removes the provider bridges of the previous boot, before ovs-vswitchd starts with the kernel datapath.

conf.db survives a reboot, but the addresses on a bridge do not: the host configures them on its NIC again. If
ovs-vswitchd attached that NIC, the kernel would pass all its frames to a bridge without addresses, and the node would
never reach the API server. Without the bridge the NIC works, and the agent creates the bridge again.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Final

from ovnbridge.ovn.tools import log_line, run

_MAPPINGS: Final = "ovn-bridge-mappings"


def remove_stale_bridges(vsctl: Callable[..., str]) -> None:
    """Delete each provider bridge that the kernel does not have, and its bridge mapping. Raises ToolError."""
    # With `exchangeLinkName` the NIC has the bridge's name after a reboot, so the kind of the link decides.
    links = json.loads(run("ip", "-json", "link", "show", "type", "openvswitch") or "[]")
    present = {link.get("ifname") for link in links}
    table = json.loads(vsctl("--format=json", "--columns=name,datapath_type,external_ids", "list", "Bridge"))
    stale = [
        name
        for name, datapath, (_, ids) in table["data"]
        if name not in present and datapath != "netdev" and _is_provider_bridge(name, dict(ids))
    ]
    if not stale:
        return
    mappings = vsctl("--if-exists", "get", "Open_vSwitch", ".", f"external_ids:{_MAPPINGS}").strip('"').split(",")
    kept = ",".join(entry for entry in mappings if entry and entry.partition(":")[2] not in stale)
    change = ("set", f'external_ids:{_MAPPINGS}="{kept}"') if kept else ("remove", "external_ids", _MAPPINGS)
    deletions = [word for name in stale for word in ("--", "del-br", name)]
    vsctl("--no-wait", *deletions, "--", change[0], "Open_vSwitch", ".", *change[1:])
    log_line(f"removed the provider bridges of the previous boot, which the agent creates again: {', '.join(stale)}")


def _is_provider_bridge(name: str, ids: dict[str, str]) -> bool:
    """Return whether ovnbridge's agent or Kube-OVN's created the bridge for a ProviderNetwork."""
    return "provider-network" in ids or (ids.get("vendor") == "kube-ovn" and name != "br-int")
