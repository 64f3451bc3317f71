"""`plan` on the manifests of a tenant network, and the doctor's findings about one."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

from ovnbridge.compile.options import Options
from ovnbridge.operations.dry_run import dry_run
from ovnbridge.operations.sources.files import from_files
from tests.support.cluster import pod
from tests.support.scenarios.tenant_networks import APPS, network, network_class, tenant, tenant_cluster


def written(directory: Path, objects):
    path = directory / "objects.json"
    path.write_text(json.dumps({"kind": "List", "items": list(objects)}))
    return path


async def test_a_plan_of_manifests_shows_the_vpc_and_the_allocated_subnet(tmp_path):
    state, notes = await from_files(written(tmp_path, [network_class(), tenant("shop"), network("shop/main")]), None)
    planned = await dry_run(state, Options())
    created = {
        kind: write.body for (kind, key), write in planned.writes if write.verb == "create" and key.startswith("tn-")
    }
    assert (notes.problems, sorted(created)) == ([], ["Subnet", "Vpc"])
    assert created["Subnet"]["spec"]["cidrBlock"] == "10.128.0.0/24"


async def test_a_misspelt_field_in_a_manifest_is_reported(tmp_path):
    _, notes = await from_files(written(tmp_path, [network("shop/main", {**APPS, "size": 24})]), None)
    assert "size" in str(notes.problems)


def test_the_doctor_reports_a_full_pool_a_waiting_network_and_a_deletion(tmp_path):
    cluster = tenant_cluster(
        network_class(pools=[{"cidr": "10.128.0.0/24"}]), network("shop/main"), pod("shop/p", "n-1")
    )
    cluster.apply(network("blog/main")).delete("TenantNetwork", "shop/main").run()
    dump = written(tmp_path, cluster.api.objects.values())
    command = [sys.executable, "-m", "ovnbridge", "doctor", f"--from-dir={dump}", "--tenancy=strict", "--output=json"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    findings = {(one["check"], one["objects"][0]): one for one in json.loads(done.stdout)["findings"]}
    assert findings["pool-nearly-full", "NetworkClass standard"]["message"] == "100 % of 10.128.0.0/24 is in use"
    assert "PoolExhausted" in findings["failing-condition", "TenantNetwork blog/main"]["message"]
    assert "Subnet tn-shop-main-apps" in findings["stuck-deletion", "TenantNetwork shop/main"]["message"]
