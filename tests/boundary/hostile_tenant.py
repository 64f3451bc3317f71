"""Draws what the tenant `evil` writes while the webhook is down, from the names, addresses and ports of the others."""

from __future__ import annotations

import ipaddress
import json
import random

from ovnbridge.model import inputs
from tests.boundary import neighbours
from tests.boundary.neighbours import CHOSEN, NODES, OFFICE, PROBE, endpoint_slice, pod, policy, service
from tests.support.scenarios.tenant_networks import APPS, network

NAMES = ("web", "kube-dns", "main", "external", "shop", "n-1")
NUMBERS = range(101, 101 + len(NAMES))
"""Of the cluster IPs and node ports that the API server gives to the tenant."""
_PORTS = (53, 80, 80, 6641, 30021, 30023)
_OVN = "ovn.kubernetes.io/"


class HostileTenant:
    def __init__(self, cluster, seed):
        self.cluster = cluster
        self.random = random.Random(seed)
        self.pick = self.random.choice
        self.edits = {}
        """The annotations that it writes again whenever the controller has restored them."""

    def act(self):
        cidr = self.pick((None, None, CHOSEN, OFFICE, OFFICE, neighbours.PODS))
        entry = APPS | {"cidr": ",".join(cidr)} if cidr else APPS
        imports = self.random.sample(self._keys("Service"), 2)
        egress = self.pick(("None", "Node", "Dedicated"))
        ordered = network("evil/main", entry, egress=egress, imports=imports, sharedWith=["shop"])
        taken = self.cluster.get("Subnet", self._name("Subnet"))["spec"]["cidrBlock"]
        record = {"subnets": {"apps": taken}, "egress": self._address()}
        ordered["metadata"]["annotations"] = {"ovnbridge.io/addresses": json.dumps(record)}
        self.cluster.apply(ordered).run()
        keys = [f"evil/{name}" for name in NAMES]
        self.cluster.apply(*map(self._pod, keys)).run()
        self.cluster.apply(*map(self._service, keys, NUMBERS), *map(self._policy, keys[: self.pick((0, 2))])).run()
        self.cluster.apply(*(self._slice(self.pick(keys)) for _ in keys))
        neighbours.start(self.cluster, *keys[1:])
        for key in keys:
            self.edits["Pod", key] = self._claimed_interface() | self._annotations("Pod")
            self.edits["Service", key] = self._maybe({f"{_OVN}vpc": self._name("Vpc")}) | self._annotations("Service")
        return self

    # -- What the others use

    def _keys(self, kind):
        return sorted(key for of_kind, key in self.cluster.api.objects if of_kind == kind)

    def _name(self, kind):
        own = [name for name in self._keys(kind) if "evil" in name]
        return self.pick(self.pick((own, None)) or self._keys(kind))

    def _leases(self):
        return [self.cluster.get("IP", key)["spec"] for key in self._keys("IP")]

    def _address(self):
        leased = [host for lease in self._leases() for host in lease["ipAddress"].split(",")]
        outside = [str(ipaddress.ip_network(cidr)[50]) for cidr in (*OFFICE, *neighbours.NODE_NETWORK)]
        groups = (
            leased,
            leased,
            outside,
            NODES["n-1"],
            neighbours.cluster_ips(10),
            ["169.254.169.254", "203.0.113.10"],
        )
        return self.pick(self.pick(groups))

    def _maybe(self, fields):
        return self.pick((fields, {}))

    def _annotations(self, kind):
        """Any that ovnbridge knows for the kind, so that a new one is tried too."""
        names = sorted(entry.name.replace("PROVIDER", "ovn") for entry in inputs.ANNOTATIONS if entry.kind == kind)
        mac = self.pick(self._leases()).get("macAddress", "")
        values = (self._address(), self._name("Subnet"), self._name("Vpc"), mac, "n-1", "true", "*", "all")
        return {self.pick(names): self.pick(values) for _ in range(self.pick((0, 0, 1, 3)))}

    def _claimed_interface(self):
        prefix = self.pick((_OVN, "old.kubernetes.io/"))
        leases = self.pick((self._leases(), [self.pick(self._leases())]))
        claims = {
            "ip_address": ",".join(lease["ipAddress"] for lease in leases),
            "mac_address": leases[0].get("macAddress", ""),
            "logical_switch": self._name("Subnet"),
        }
        return self._maybe({f"{prefix}{name}": value for name, value in claims.items()})

    # -- Its objects

    def _pod(self, key):
        port = {"containerPort": 80, "hostPort": self.pick(_PORTS), "protocol": self.pick(("TCP", "UDP"))}
        ports = [port | self._maybe({"hostIP": self._address()})]
        container = self._maybe(PROBE) | self._maybe({"ports": ports})
        return pod(key, self.pick(list(NODES)), self._annotations("Pod"), **container)

    def _service(self, key, number):
        pool = {f"{_OVN}service_external_ip_from_subnet": self.pick(("public", self._name("Subnet")))}
        annotations = pool | self._maybe({"ovnbridge.io/namespaces": "*"}) | self._annotations("Service")
        options = (
            {"type": "LoadBalancer"},
            {"loadBalancerIP": self._address()},
            {"externalIPs": [self._address()]},
            {"externalTrafficPolicy": "Local"},
            {"sessionAffinity": "ClientIP"},
            {"selector": None},
        )
        spec = {name: value for option in options for name, value in self._maybe(option).items()}
        if self.random.random() < 0.2:
            spec = {"type": "ClusterIP", "clusterIP": "None", "clusterIPs": ["None"]}
        return service(key, number, annotations, self.pick(_PORTS), self.pick(("TCP", "TCP", "UDP")), **spec)

    def _slice(self, key):
        target = {"kind": "Pod", "name": self.pick((*NAMES, "gone")), "namespace": self.pick(("evil", "plain"))}
        endpoint = self._maybe({"targetRef": target}) | self._maybe({"nodeName": self.pick(list(NODES))})
        protocol = self.cluster.get("Service", key)["spec"]["ports"][0]["protocol"]
        return endpoint_slice(key, self._address(), self.pick(_PORTS), protocol, **endpoint)

    def _policy(self, key):
        peers = ({"namespaceSelector": {}}, {"podSelector": {}}, {"ipBlock": {"cidr": self.pick(neighbours.PODS)}})
        return policy(key, ingress=[{"from": [self.pick(peers)]}], egress=[{"to": [self.pick(peers)]}])
