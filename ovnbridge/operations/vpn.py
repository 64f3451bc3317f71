"""`ovnbridge vpn client`: prints the configuration with which `wg-quick` connects to a TenantVPN.

The private key is made or read on this computer, and appears only in the output.
"""

from __future__ import annotations

import argparse
import asyncio
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import msgspec

from ovnbridge import output, wireguard
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model import address
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.tenant_access import TenantVPN, TenantVPNStatus, VpnPeerStatus
from ovnbridge.model.resource import TENANT_VPN
from ovnbridge.operations.sources import api_server
from ovnbridge.operations.sources.files import InputError
from ovnbridge.output import Result, Runner
from ovnbridge.programs import ToolError
from ovnbridge.summaries import SUMMARIES

_WAIT_SECONDS: Final = 60
_PLAIN: Final = re.compile(r"[\w+/=.:\[\]-]+")


class Configuration(msgspec.Struct, rename="camel"):
    """The values of the file."""

    private_key: str
    addresses: tuple[str, ...]
    dns: tuple[str, ...]
    mtu: int
    gateway_key: str
    endpoint: str
    routes: tuple[str, ...]

    def lines(self) -> Iterator[str]:
        """Format the file."""
        yield from ("[Interface]", f"PrivateKey = {self.private_key}", f"Address = {', '.join(self.addresses)}")
        if self.dns:
            yield f"DNS = {', '.join(self.dns)}"
        yield from (f"MTU = {self.mtu}", "", "[Peer]", f"PublicKey = {self.gateway_key}", f"Endpoint = {self.endpoint}")
        yield from (f"AllowedIPs = {', '.join(self.routes)}", "PersistentKeepalive = 25")


def add_command(subparsers: argparse._SubParsersAction[argparse.ArgumentParser], runner: Runner) -> None:
    """Add `vpn`."""
    commands = subparsers.add_parser("vpn", help=SUMMARIES["vpn"]).add_subparsers(required=True, metavar="ACTION")
    about = "It makes a key on this computer, and adds the peer to the TenantVPN with the public half."
    parser = commands.add_parser("client", help="print a peer's configuration for wg-quick", description=about)
    parser.add_argument("vpn", metavar="[NAMESPACE/]VPN", help="the TenantVPN")
    parser.add_argument("peer", metavar="PEER", help="the name of the laptop or the site")
    parser.add_argument("-n", "--namespace", default="", help="the namespace of the TenantVPN")
    parser.add_argument("--key", type=Path, metavar="FILE", help="use the private key in this file")
    parser.add_argument("--replace", action="store_true", help="replace the key of a peer that exists")
    parser.add_argument("--no-dns", action="store_true", help="keep the computer's name servers")
    parser.add_argument("--ipv6", action="store_true", help="connect to the gateway's IPv6 address")
    api_server.add_options(parser)
    output.add_option(parser)
    parser.set_defaults(run=runner(_client))


async def _client(values: argparse.Namespace) -> Result[Configuration]:
    namespace, _, name = values.vpn.rpartition("/")
    if not (namespace := namespace or values.namespace):
        raise InputError(f"give the namespace of TenantVPN {name}, as NAMESPACE/{name} or with -n")
    private_key, public_key = _keys(values.key)
    async with api_server.of(values).connected() as connection:
        print(api_server.cluster_line(connection), file=sys.stderr)
        try:
            stored = await connection.get(TENANT_VPN, namespace, name)
            endpoint = _endpoint(convert(stored, TenantVPN), 6 if values.ipv6 else None)
            await _list_peer(connection, stored, values.peer, public_key, may_replace=values.replace)
            status, peer = await _admitted(connection, namespace, name, public_key)
        except ApiError as error:
            raise InputError(f"TenantVPN {namespace}/{name}: {error.message}") from error
    # wg-quick runs as root, and a further line could be a command.
    if not all(map(_PLAIN.fullmatch, (*peer.addresses, *status.dns, *status.routes, status.public_key, endpoint))):
        raise InputError(f"the status of TenantVPN {namespace}/{name} is damaged")
    addresses = address.prefixes(",".join(peer.addresses))
    dns = () if values.no_dns else status.dns
    made = Configuration(private_key, addresses, dns, status.mtu, status.public_key, endpoint, status.routes)
    return Result(made, Configuration.lines)


def _keys(file: Path | None) -> tuple[str, str]:
    try:
        private_key = file.read_text(encoding="ascii").strip() if file else wireguard.new_private_key()
        return private_key, wireguard.public_key_of(private_key)
    except (OSError, UnicodeError) as error:
        raise InputError(f"--key {file}: give a file with the output of `wg genkey`") from error
    except ToolError as error:
        raise InputError(f"{error}: this needs the package wireguard-tools, and a key from `wg genkey`") from error


def _why_not_ready(vpn: TenantVPN) -> str:
    return next((one.message for one in vpn.status.conditions if one.type == "Ready"), "") or "see its conditions"


def _endpoint(vpn: TenantVPN, version: int | None) -> str:
    status = vpn.status
    if not (status.endpoints and status.public_key and status.mtu):
        raise InputError(f"TenantVPN {vpn.metadata.key} is not ready: {_why_not_ready(vpn)}")
    if version == 6 and not status.endpoints[-1].startswith("["):
        raise InputError(f"--ipv6: TenantVPN {vpn.metadata.key} has no such address")
    return status.endpoints[-1 if version == 6 else 0]


async def _list_peer(connection: Connection, stored: dict[str, Any], name: str, key: str, *, may_replace: bool) -> None:
    peers = stored["spec"].get("peers") or []
    entry = next((peer for peer in peers if peer["name"] == name), None)
    if entry is None:
        peers.append({"name": name, "publicKey": key})
    elif entry["publicKey"] == key:
        return
    elif may_replace:
        entry["publicKey"] = key
    else:
        raise InputError(f"peer {name} has another key: give its private key with --key, or a new one with --replace")
    metadata = stored["metadata"]
    patch = {"metadata": {"resourceVersion": metadata["resourceVersion"]}, "spec": {"peers": peers}}
    await connection.patch(TENANT_VPN, metadata["namespace"], metadata["name"], patch)


async def _admitted(
    connection: Connection, namespace: str, name: str, key: str
) -> tuple[TenantVPNStatus, VpnPeerStatus]:
    for _ in range(_WAIT_SECONDS * 4):
        vpn = convert(await connection.get(TENANT_VPN, namespace, name), TenantVPN)
        if peer := next((peer for peer in vpn.status.peers if peer.public_key == key), None):
            return vpn.status, peer
        await asyncio.sleep(0.25)
    raise InputError(f"the peer has no address: {_why_not_ready(vpn)}. Then repeat this with --replace")
