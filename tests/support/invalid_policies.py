"""NetworkPolicy specs that an API server rejects, by the path of the wrong field."""

from __future__ import annotations


def policy(spec):
    return {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "p"}, "spec": spec}


def _from(peer):
    return {"ingress": [{"from": [peer]}]}


def _to(peer):
    return {"egress": [{"to": [peer]}]}


INVALID = {
    "spec.policyTypes[0]": {"policyTypes": ["ingress"]},
    "spec.podSelector.matchLabel": {"podSelector": {"matchLabel": {"app": "web"}}},
    "spec.podSelector.matchLabels": {"podSelector": {"matchLabels": {"app": "web, db"}}},
    "spec.podSelector.matchLabels.canary": {"podSelector": {"matchLabels": {"canary": True}}},
    "spec.podSelector.matchExpressions[0].operator": {
        "podSelector": {"matchExpressions": [{"key": "app", "operator": "in", "values": ["web"]}]}
    },
    "spec.podSelector.matchExpressions[0].values": {
        "podSelector": {"matchExpressions": [{"key": "app", "operator": "NotIn"}]}
    },
    "spec.ingress[0].form": {"ingress": [{"form": [{"podSelector": {}}]}]},
    "spec.ingress[0].to": {"ingress": [{"to": [{"podSelector": {}}]}]},
    "spec.ingress[0].from[0]": _from({}),
    "spec.ingress[0].from[0].podSelector.app": _from({"podSelector": {"app": "friend"}}),
    "spec.ingress[0].from[0].ipBlock.cidr": _from({"ipBlock": {"cidr": "10.0.0.1"}}),
    "spec.ingress[0].ports[0].port": {"ingress": [{"ports": [{"port": "80"}]}]},
    "spec.ingress[0].ports[0].protocol": {"ingress": [{"ports": [{"protocol": "tcp"}]}]},
    "spec.ingress[0].ports[0].endPort": {"ingress": [{"ports": [{"port": "http", "endPort": 90}]}]},
    "spec.egress[0].ports[0].port": {"egress": [{"ports": [{"port": 65536}]}]},
    "spec.egress[0].ports[0].endPort": {"egress": [{"ports": [{"port": 90, "endPort": 80}]}]},
    "spec.egress[0].to[0]": _to({"podSelector": {}, "ipBlock": {"cidr": "10.0.0.0/8"}}),
    "spec.egress[0].to[0].ipBlock.except[0]": _to({"ipBlock": {"cidr": "10.0.0.0/8", "except": ["fd00::/64"]}}),
}
