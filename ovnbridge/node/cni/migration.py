"""Keeps the two pods of a live migration from resetting the guest's connections. Blocking.

The target's kernel has the machine's address until KubeVirt moves it to the guest. OVN delivers the machine's packets
to the pod for a moment before `activation-strategy` takes effect, and the kernel has no socket for them.

With the binding `masquerade`, the source's kernel keeps that address, and translates it to the guest's. OVN delivers to
both pods for a moment after the guest has moved. The source then sees a client acknowledge data that left through the
target. Its connection tracker takes that segment for invalid and does not translate it, so the kernel answers it.
"""

from __future__ import annotations

from typing import Final

from ovnbridge.node.linux import netns, nft
from ovnbridge.node.linux.interfaces import set_sysctls

_SECONDS: Final = 120
"""The lifetime of the filter, which exceeds the timeout of an ADD. The kernel ends it, also if the agent restarts."""
_RULES: Final = """
table inet ovnbridge-migration {{
    set interfaces {{ type ifname; flags timeout; }}
    chain output {{ type filter hook output priority 0; }}
}}
flush chain inet ovnbridge-migration output
table inet ovnbridge-migration {{
    chain output {{
        oifname @interfaces tcp flags & rst != 0 drop
        oifname @interfaces icmp type destination-unreachable drop
        oifname @interfaces icmpv6 type destination-unreachable drop
    }}
}}
add element inet ovnbridge-migration interfaces {{ "{interface}" timeout {seconds}s }}
"""


def drop_resets(path: str, interface: str) -> None:
    """Drop the TCP resets and ICMP errors that a sandbox's kernel sends on an interface. The guest's packets pass.

    Raises NamespaceGone, OSError.
    """
    if '"' in interface:
        raise OSError(f"nftables cannot match the interface name {interface!r}")
    with netns.entered(path):
        nft.load(_RULES.format(interface=interface, seconds=_SECONDS))


def translate_any_segment(path: str) -> None:
    """Let a sandbox's connection tracker accept TCP segments outside the window. Raises NamespaceGone, OSError."""
    with netns.entered(path):
        set_sysctls({"netfilter/nf_conntrack_tcp_be_liberal": "1"})
