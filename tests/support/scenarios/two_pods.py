"""The dual-stack pods `app/a` and `app/b`, and what the ACLs decide between them and outside hosts."""

from ovnbridge.compile.options import Options
from ovnbridge.operations.paths.reachability import End, Reach
from tests.support.cluster import namespace, node, pod, settled
from tests.support.memory import MemoryDatabase, schema

HOSTS = {"a": ("10.16.0.10", "fd00:10:16::10"), "b": ("10.16.0.11", "fd00:10:16::11")}
OUTSIDE = ("203.0.113.1", "2001:db8::1")


def labelled_pod(name, spec=None, **annotations):
    made = pod(f"app/{name}", "n-1", spec=spec, ip_address=",".join(HOSTS[name]), **annotations)
    made["metadata"]["labels"] = {"app": name}
    return made


def two_pods(*objects, has_tiers=True, **flags):
    """One of `objects` may replace a pod."""
    options = Options(**{"default_cidr": "10.16.0.0/16,fd00:10:16::/112", "enable_anp": True, **flags})
    database = MemoryDatabase(schema([] if has_tiers else ["ACL.tier"]))
    base = (node("n-1", "192.168.0.1"), namespace("app"), *map(labelled_pod, HOSTS))
    return settled(*base, *objects, options=options, database=database)


def verdict(cluster, source, target, port=80, protocol="tcp"):
    """An end is a pod's name or an address. Between two pods, both families must pass."""
    reach = Reach(cluster.engine)
    ends = [reach.pod(f"app/{text}") or End(text, (text,)) for text in (source, target)]
    return reach.verdict(*ends, protocol, port)


def passes(*arguments):
    return verdict(*arguments).allowed


def acl_rows(cluster):
    return [cluster.row(table, key) for table, key in cluster.memory.row_keys() if table == "ACL"]
