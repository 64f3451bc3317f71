"""Policies of a shared Service's pods, with the clients that Kubernetes' and network-policy-api's rules admit."""

from __future__ import annotations

from tests.boundary.neighbours import CHOSEN, annotate, neighbours, pod, policy, selecting, start, thing

CLIENTS = ("blog/web", "blog/job", "shop/web", "plain/web")
NUMBERS = {"shop": 21, "plain": 23}


def sharing(space):
    cluster = start(neighbours(pod("blog/job", "n-2")), "blog/job")
    for importer in ("blog", "shop"):
        cluster.api.patch("TenantNetwork", f"{importer}/main", {"spec": {"imports": [f"{space}/web"]}})
    annotate(cluster, "Service", f"{space}/web", namespaces="*")
    return cluster


BLOG = {"namespaceSelector": selecting("blog")}
WEB = {"matchLabels": {"app": "web"}}
ALL = set(CLIENTS)
OF_BLOG = {"blog/web", "blog/job"}
POLICIES = {
    "no rule": ({"ingress": []}, set()),
    "any peer": ({"ingress": [{}]}, ALL),
    "a namespace": ({"ingress": [{"from": [BLOG]}]}, OF_BLOG),
    "its pods": ({"ingress": [{"from": [BLOG | {"podSelector": WEB}]}]}, {"blog/web"}),
    "the server's own namespace": ({"ingress": [{"from": [{"podSelector": WEB}]}]}, set()),
    "the second rule": ({"ingress": [{"ports": [{"port": 81}]}, {"from": [BLOG], "ports": [{"port": 80}]}]}, OF_BLOG),
    "another protocol": ({"ingress": [{"ports": [{"port": 80, "protocol": "UDP"}]}]}, set()),
    "a named port": ({"ingress": [{"from": [BLOG], "ports": [{"port": "http"}]}]}, OF_BLOG),
    "another name": ({"ingress": [{"ports": [{"port": "metrics"}]}]}, set()),
    "the private address": ({"ingress": [{"from": [{"ipBlock": {"cidr": CHOSEN[0]}}]}]}, set()),
    "the nodes' addresses": ({"ingress": [{"from": [{"ipBlock": {"cidr": "100.64.0.0/15"}}]}]}, ALL),
    "other pods": ({"podSelector": {"matchLabels": {"app": "db"}}, "ingress": []}, ALL),
    "only egress": ({"policyTypes": ["Egress"]}, ALL),
}


def cluster_policy(name, space, *rules, tier="Admin", priority=5):
    ingress = [{"action": action, "from": [{"namespaces": peers}]} for action, peers in rules]
    spec = {"tier": tier, "priority": priority, "subject": {"namespaces": selecting(space)}, "ingress": ingress}
    return thing("ClusterNetworkPolicy", name, spec=spec)


def tier_steps(space):
    """Return policies to apply one after the other, each with the admitted clients."""
    others = ALL - {f"{space}/web"}
    blog = selecting("blog")
    return (
        (cluster_policy("elsewhere", "evil", ("Deny", {}), priority=0), others),
        (cluster_policy("base", space, ("Accept", blog), ("Deny", {}), tier="Baseline"), OF_BLOG),
        (
            policy(f"{space}/one", ingress=[{"from": [{"namespaceSelector": {}, "podSelector": WEB}]}]),
            others - {"blog/job"},
        ),
        (cluster_policy("late", space, ("Deny", {})), set()),
        (cluster_policy("soon", space, ("Pass", blog), priority=4), {"blog/web"}),
        (cluster_policy("soon", space, ("Accept", blog), priority=4), OF_BLOG),
        (cluster_policy("soon", space, ("Accept", blog), priority=6), set()),
        (cluster_policy("soon", space, ("Accept", blog), ("Unknown", blog), priority=4), set()),
    )
