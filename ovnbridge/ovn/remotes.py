"""Finds the remotes and TLS files of the OVN databases, from flags or from Kube-OVN's environment variables.

The NB remotes come from the first of these that is set; SB is analogous:

- the flag, or `OVN_NB_ADDR`
- `OVN_DB_IPS`, the addresses of the Raft members
- `OVN_DB_NODES`, the label selector of their nodes
- the Service, `OVN_NB_SERVICE_HOST`

With `ENABLE_SSL=true`, all but the first use TLS. The TLS files are read on each connection, so a rotated certificate
needs no restart.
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

_POLL_SECONDS: Final = 30.0
_START_SECONDS: Final = 120.0
"""The seconds to wait for the API server's first reply."""


def _tls_flag(name: str, file: str, help: str) -> Flag:
    return Flag(name, f"{tls.DEFAULT_DIRECTORY}/{file}", help, env=tls.DIRECTORY_VARIABLE, env_suffix=f"/{file}")


TLS_FLAGS: Final = (
    _tls_flag("ovn-db-private-key", "key", "private key for ssl: remotes of the OVN databases"),
    _tls_flag("ovn-db-certificate", "cert", "certificate for ssl: remotes of the OVN databases"),
    _tls_flag("ovn-db-ca-cert", "cacert", "CA that has signed the certificates of the OVN databases"),
)


def northbound_remotes(given: str, environment: Mapping[str, str] = os.environ) -> tuple[str, ...]:
    """Return the remotes of OVN NB, or none if nothing is configured. `given` is the flag's value."""
    return _remotes(given, environment, "OVN_NB_SERVICE", "6641")


def southbound_remotes(given: str, environment: Mapping[str, str] = os.environ) -> tuple[str, ...]:
    """Return the remotes of OVN SB, or none if nothing is configured. `given` is the flag's value."""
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
        return members_at_start(seconds=_START_SECONDS)
    except ToolError as error:
        raise Unusable(f"cannot discover the members of OVN's databases: {error}") from None


async def follow_members(databases: Iterable[Database]) -> None:
    """Update the clients' remotes when the nodes that `OVN_DB_NODES` selects change, until cancelled."""
    clients = list(databases)
    ports = {database.name: database.port for database in DATABASES.values()}
    known = frozenset(_members_at_start()) if os.environ.get("OVN_DB_NODES") else frozenset()
    while known:
        await asyncio.sleep(_POLL_SECONDS)
        try:
            members = frozenset(await asyncio.to_thread(member_addresses))
        except ToolError as error:
            log.warning("cannot discover the OVN database members", error=error)
            continue
        if members and members != known:
            known = members
            log.info("OVN database members changed", members=sorted(members))
            for database in clients:
                member_remotes = [tls.remote(address, ports[database.name]) for address in sorted(members)]
                database.use(member_remotes)


def remote_problems(remotes: Iterable[str]) -> Iterator[str]:
    """Yield a message for each malformed remote."""
    for remote in remotes:
        try:
            Remote.parse(remote)
        except ValueError as error:
            yield f"{error}: give tcp:HOST:PORT, ssl:HOST:PORT or unix:PATH"


def tls_files(settings: argparse.Namespace) -> TlsFiles:
    """Return the TLS files from the flags. Only ssl: remotes read them."""
    return TlsFiles(
        private_key=settings.ovn_db_private_key,
        certificate=settings.ovn_db_certificate,
        ca_certificate=settings.ovn_db_ca_cert,
    )
