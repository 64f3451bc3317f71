"""FRR on a lab's router, as the BGP neighbour of gateway pods."""

from __future__ import annotations

import asyncio
import contextlib
import os

from tests.support.waiting import until

ROUTER = """
router bgp 65001
 no bgp ebgp-requires-policy
 neighbor gateways peer-group
 neighbor gateways remote-as 65002
 bgp listen range 172.31.0.0/24 peer-group gateways
 bgp listen range fd00:172:31::/64 peer-group gateways
 address-family ipv6 unicast
  neighbor gateways activate
"""


@contextlib.asynccontextmanager
async def bgp_router(lab):
    """Run FRR on the lab's router, which installs the routes that it learns."""
    directory = lab.directory / "gateway-frr"
    directory.mkdir()
    directory.chmod(0o777)
    (directory / "bgpd.conf").write_text(ROUTER)
    (directory / "zebra.conf").touch()
    prefix, children = await lab.remote.in_machine("fabric"), []
    try:
        for name in ("zebra", "bgpd"):
            files = ("-f", f"{directory}/{name}.conf", "-i", f"{directory}/{name}.pid", "-z", f"{directory}/zserv.api")
            command = (*prefix, f"/usr/lib/frr/{name}", *files, "-P", "0", "--vty_socket", str(directory))
            children.append(await asyncio.create_subprocess_exec(*command, start_new_session=True))
            await until((directory / f"{name}.vty").exists, timeout=60)
        yield
    finally:
        for child in children:
            os.killpg(child.pid, 9)
            await child.wait()
