"""The names, ports and files of the OVN databases. OVN_DBDIR and OVN_RUNDIR override the directories."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final, NamedTuple


class Database(NamedTuple):
    """An OVN database. Its file names match those of OVN's scripts, so existing files are found after a migration."""

    kind: str
    name: str
    port: int

    @property
    def stem(self) -> str:
        """The beginning of its file names: `ovnnb`, or for an interconnection database, `ovn_ic_nb`."""
        return f"ovn_{self.kind.replace('-', '_')}" if "-" in self.kind else f"ovn{self.kind}"

    @property
    def raft_port(self) -> int:
        return self.port + 2

    @property
    def file(self) -> Path:
        return directory() / f"{self.stem}_db.db"

    @property
    def socket(self) -> Path:
        return run_directory() / f"{self.stem}_db.sock"

    @property
    def control(self) -> Path:
        return run_directory() / f"{self.stem}_db.ctl"

    @property
    def schema(self) -> Path:
        data_directory = os.environ.get("OVN_PKGDATADIR", "/usr/share/ovn")
        return Path(data_directory, f"ovn-{self.kind}.ovsschema")


NODES_PORT: Final = 16642
"""The SB port for nodes that have their own certificate (`ovnbridge ovn relay`)."""
NORTHBOUND: Final = Database("nb", "OVN_Northbound", 6641)
SOUTHBOUND: Final = Database("sb", "OVN_Southbound", 6642)
DATABASES: Final = {database.kind: database for database in (NORTHBOUND, SOUTHBOUND)}
IC_NORTHBOUND: Final = Database("ic-nb", "OVN_IC_Northbound", 6645)
IC_DATABASES: Final = {"nb": IC_NORTHBOUND, "sb": Database("ic-sb", "OVN_IC_Southbound", 6646)}


def directory() -> Path:
    """Return the persistent directory of the database files."""
    return Path(os.environ.get("OVN_DBDIR", "/etc/ovn"))


def run_directory() -> Path:
    """Return the directory of the sockets, which the containers of one pod share."""
    return Path(os.environ.get("OVN_RUNDIR", "/run/ovn"))
