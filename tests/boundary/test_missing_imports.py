"""`policy check` tells a tenant where to import a Service."""

from ovnbridge.operations.policy.check import check
from tests.boundary.neighbours import annotate, cluster_ips, neighbours
from tests.support.paths import checker_of


def test_the_reason_names_the_tenants_own_object():
    cluster = neighbours()
    annotate(cluster, "Service", "plain/web", namespaces="blog")
    checked = check(checker_of(cluster), "blog/web", cluster_ips(23)[0], "80").value
    assert "TenantNetwork blog/main does not list Service plain/web in spec.imports" in checked.because[0]
