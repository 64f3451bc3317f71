"""Kube-OVN's recorded databases (`tests/data/kube-ovn`) without their policies, whose rows a takeover replaces.

`test_network_policy_takeover.py` tests the policies. All other tests expect that a takeover writes nothing. For the
same reason no Service has `externalTrafficPolicy: Local`: Kube-OVN has no load balancer for node ports.
"""

from __future__ import annotations

import atexit
import hashlib
import json
import re
import shutil
import tempfile
from pathlib import Path

RECORDINGS = Path(__file__).parents[1] / "data" / "kube-ovn"


def _without_policies(source: Path) -> Path:
    """The folder of all scenarios, each with `objects.yaml`, `k8s.json`, `nb.json` and `nb.db`."""
    target = Path(tempfile.mkdtemp(prefix="parity-"))
    atexit.register(shutil.rmtree, target, ignore_errors=True)
    for scenario in filter(Path.is_dir, source.iterdir()):
        shutil.copytree(scenario, there := target / scenario.name)
        given = _any_endpoint((there / "objects.yaml").read_text()).split("\n---\n")
        (there / "objects.yaml").write_text("\n---\n".join(text for text in given if "NetworkPolicy" not in text))
        objects = json.loads(_any_endpoint((there / "k8s.json").read_text()))
        (there / "k8s.json").write_text(json.dumps({**objects, "networkpolicies": []}))
        rows = json.loads((there / "nb.json").read_text())
        for table in ("ACL", "Port_Group", "Address_Set"):
            rows[table] = [row for row in rows.get(table, []) if not _of_a_policy(table, row.get("external_ids", {}))]
        (there / "nb.json").write_text(json.dumps(rows))
        _rewrite(there / "nb.db")
    return target


def _any_endpoint(text: str) -> str:
    return re.sub(r'(externalTrafficPolicy"?: "?)Local', r"\1Cluster", text)


def _of_a_policy(table: str, ids: dict[str, str]) -> bool:
    if table == "ACL":
        return "subnet" not in ids  # nor of a private subnet: no scenario has one
    return ("np" in ids and "node" not in ids) or "sg" in ids


def _rewrite(database: Path) -> None:
    """The database's file: the schema and one record, each with a header that has its length and digest."""
    header, schema, _, record = database.read_bytes().splitlines()
    rows = json.loads(record)
    for table in ("ACL", "Port_Group", "Address_Set"):
        found = rows.get(table, {}).items()
        rows[table] = {uuid: row for uuid, row in found if not _of_a_policy(table, dict(row["external_ids"][1]))}
    text = json.dumps(rows).encode() + b"\n"
    digest = hashlib.sha1(text).hexdigest().encode()
    database.write_bytes(b"\n".join((header, schema, b"OVSDB JSON %d %s" % (len(text), digest), text)))


PARITY = _without_policies(RECORDINGS)
SCENARIOS = ("01-basics", "02-vpc", "03-services", "06-addresses", "07-underlay")
