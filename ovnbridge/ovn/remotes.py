"""Where the OVN databases are and how they are reached: flags, else the environment of Kube-OVN's pods.

Remotes: the flag or `OVN_NB_ADDR`; else `OVN_DB_IPS`, the addresses of the raft members, or `OVN_DB_NODES`, the label
of their nodes; else the Service `OVN_NB_SERVICE_HOST`; for SB the same with `SB`. With `ENABLE_SSL=true` all but the
first are reached by TLS. The files are
those that Kube-OVN mounts; they are read at every connect, so a rotated certificate needs no restart.
"""

from __future__ import annotations

import argparse
import asyncio
import os
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import Final

from ovnbridge.observe.log import logger
from ovnbridge.ovn.databases import DATABASES
from ovnbridge.ovn.members import member_addresses, members_at_start
from ovnbridge.ovn.tools import ToolError
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.transport import Remote, TlsFiles
from ovnbridge.pki import tls
from ovnbridge.settings import Flag, Unusable, comma_list

log = logger(__name__)

_FOLLOW_SECONDS: Final = 30.0
_PATIENCE: Final = 120.0
"""Seconds that the API server may take for its first answer."""

TLS_FLAGS: Final = (
    Flag("ovn-db-private-key", os.fspath(tls.directory() / "key"), "private key for ssl: remotes of the OVN databases"),
    Flag(
        "ovn-db-certificate", os.fspath(tls.directory() / "cert"), "certificate for ssl: remotes of the OVN databases"
    ),
    Flag(
        "ovn-db-ca-cert",
        os.fspath(tls.directory() / "cacert"),
        "CA that has signed the certificates of the OVN databases",
    ),
)


def northbound_remotes(given: str, environment: Mapping[str, str] = os.environ) -> tuple[str, ...]:
    """Remotes of OVN NB; `given` is the flag's value. Empty when nothing says where it is."""
    return _remotes(given, environment, "OVN_NB_SERVICE", "6641")


def southbound_remotes(given: str, environment: Mapping[str, str] = os.environ) -> tuple[str, ...]:
    """The same for OVN SB."""
    return _remotes(given, environment, "OVN_SB_SERVICE", "6642")


def _remotes(given: str, environment: Mapping[str, str], service: str, port: str) -> tuple[str, ...]:
    remotes = comma_list(given)
    if remotes:
        return remotes
    scheme = "ssl" if environment.get("ENABLE_SSL", "").lower() == "true" else "tcp"
    addresses = comma_list(environment.get("OVN_DB_IPS", ""))
    if not addresses and environment.get("OVN_DB_NODES"):
        addresses = _members_at_start()
    if not addresses:
        addresses = comma_list(environment.get(f"{service}_HOST", ""))
        port = environment.get(f"{service}_PORT", "") or port
    return tuple(f"{scheme}:[{address.strip('[]')}]:{port}" for address in addresses)


@cache
def _members_at_start() -> tuple[str, ...]:
    try:
        return members_at_start(seconds=_PATIENCE)
    except ToolError as error:
        raise Unusable(f"cannot discover the members of OVN's databases: {error}") from None


async def follow_members(databases: Iterable[Database]) -> None:
    """Tell the databases' clients when another node has become a member, until cancelled (`OVN_DB_NODES`)."""
    followed = list(databases)
    ports = {one.name: one.port for one in DATABASES.values()}
    known = frozenset(_members_at_start()) if os.environ.get("OVN_DB_NODES") else frozenset()
    while known:
        await asyncio.sleep(_FOLLOW_SECONDS)
        try:
            members = frozenset(await asyncio.to_thread(member_addresses))
        except ToolError as error:
            log.warning("members of the databases are not known", error=error)
            continue
        if members and members != known:
            known = members
            log.info("members of the databases have changed", members=sorted(members))
            for database in followed:
                database.use([tls.remote(address, ports[database.name]) for address in sorted(members)])


def remote_problems(remotes: Iterable[str]) -> Iterator[str]:
    """What is wrong with remotes of a database, in words."""
    for remote in remotes:
        try:
            Remote.parse(remote)
        except ValueError as error:
            yield f"{error}: give tcp:HOST:PORT, ssl:HOST:PORT or unix:PATH"


def tls_files(settings: argparse.Namespace) -> TlsFiles:
    """The files for ssl: remotes; others do not read them."""
    return TlsFiles(
        private_key=settings.ovn_db_private_key,
        certificate=settings.ovn_db_certificate,
        ca_certificate=settings.ovn_db_ca_cert,
    )
