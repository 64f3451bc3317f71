"""Generates synthetic clusters. The same seed and sizes give identical objects.

Objects have realistic sizes: a pod is about 5 KB with spec, status and managedFields. They are in their reconciled
state, with annotations and IP objects. `api_process` uses them in bulk, the scenarios singly, and `committer` for rows.
"""

from __future__ import annotations

import dataclasses
import hashlib
import ipaddress
from collections.abc import Iterator
from typing import Any

Object = dict[str, Any]

SUBNET = "ovn-default"
CIDR = ipaddress.IPv4Network("10.16.0.0/16")
GATEWAY = "10.16.0.1"
ROUTER = "ovn-cluster"
FIRST = 16
"""The offset of the first pod's address in the subnet."""
CREATED = "2026-01-01T00:00:00Z"
ALLOCATED = "ovn.kubernetes.io/allocated"
ADDRESS = "ovn.kubernetes.io/ip_address"


@dataclasses.dataclass(frozen=True, slots=True)
class Cluster:
    """The sizes of a cluster, and the seed for its arbitrary choices."""

    pods: int
    nodes: int = 0
    namespaces: int = 0
    policies: int = 0
    seed: int = 1
    subnets: int = 1
    """The number of /16 subnets. It must divide the number of namespaces."""
    services: int = 0
    """The number of Services. Each has ten pods of one namespace."""
    wide_peers: bool = False
    """Whether each namespace with policies also admits all pods of all namespaces, on one port."""

    @property
    def node_count(self) -> int:
        """The number of nodes: by default one per 100 pods, and at least 3."""
        return self.nodes or max(3, self.pods // 100)

    @property
    def namespace_count(self) -> int:
        """The number of namespaces: by default one per 100 pods, and at least 2."""
        return self.namespaces or max(2, self.pods // 100)

    def draw(self, what: str, index: int) -> int:
        """Return a pseudo-random number that depends only on the seed and the arguments."""
        text = f"{self.seed}/{what}/{index}"
        return int.from_bytes(hashlib.blake2s(text.encode(), digest_size=6).digest(), "big")


def _meta(cluster: Cluster, kind: str, index: int, name: str, namespace: str = "", **more: Any) -> Object:
    digest = hashlib.blake2s(f"{cluster.seed}/{kind}/{index}".encode(), digest_size=16).hexdigest()
    uid = f"{digest[:8]}-{digest[8:12]}-4{digest[13:16]}-8{digest[17:20]}-{digest[20:]}"
    head: Object = {"name": name, "uid": uid, "creationTimestamp": CREATED}
    if namespace:
        head["namespace"] = namespace
    return {**head, **more}


# -- nodes and namespaces


def node_name(cluster: Cluster, index: int) -> str:
    return f"node-{index % cluster.node_count:04d}"


def node(cluster: Cluster, index: int) -> Object:
    name = node_name(cluster, index)
    address = str(ipaddress.IPv4Address("172.20.0.10") + index)
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": _meta(
            cluster, "node", index, name, labels={"kubernetes.io/hostname": name, "kubernetes.io/os": "linux"}
        ),
        "spec": {},
        "status": {
            "addresses": [{"type": "InternalIP", "address": address}, {"type": "Hostname", "address": name}],
            "conditions": [{"type": "Ready", "status": "True", "reason": "KubeletReady"}],
            "capacity": {"cpu": "16", "memory": "64Gi", "pods": "250"},
        },
    }


def namespace_name(cluster: Cluster, index: int) -> str:
    return f"bench-{index % cluster.namespace_count:04d}"


def namespace(cluster: Cluster, index: int) -> Object:
    name = namespace_name(cluster, index)
    labels = {"kubernetes.io/metadata.name": name, "team": f"team-{cluster.draw('team', index) % 10}"}
    return {
        "apiVersion": "v1",
        "kind": "Namespace",
        "metadata": _meta(cluster, "namespace", index, name, labels=labels),
        "spec": {"finalizers": ["kubernetes"]},
        "status": {"phase": "Active"},
    }


# -- pods and their addresses


def pod_name(cluster: Cluster, index: int) -> str:
    return f"web-{cluster.draw('set', index // 10) % 0xFFFFFF:06x}-{index:05d}"


def owner(cluster: Cluster, index: int) -> str:
    """Return the name of a pod's IP object and switch port."""
    return f"{pod_name(cluster, index)}.{namespace_name(cluster, index)}"


def address(index: int) -> str:
    return str(CIDR[FIRST + index])


def subnet_of(cluster: Cluster, index: int) -> tuple[str, ipaddress.IPv4Network]:
    """Return the name and the CIDR of the subnet of a pod, or of a namespace."""
    number = index % cluster.subnets
    cidr = ipaddress.IPv4Network((int(CIDR.network_address) + (number << 16), 16)) if number else CIDR
    return f"bench-{number}" if number else SUBNET, cidr


def pod_address(cluster: Cluster, index: int) -> str:
    return str(subnet_of(cluster, index)[1][FIRST + index // cluster.subnets])


def subnet(cluster: Cluster, index: int) -> Object:
    """Return a subnet other than the default one, which the controller creates."""
    name, cidr = subnet_of(cluster, index)
    spaces = [namespace_name(cluster, one) for one in range(index, cluster.namespace_count, cluster.subnets)]
    spec = {"cidrBlock": str(cidr), "namespaces": spaces, "natOutgoing": True}
    return {
        "apiVersion": "kubeovn.io/v1",
        "kind": "Subnet",
        "metadata": _meta(cluster, "subnet", index, name),
        "spec": spec,
    }


def mac(cluster: Cluster, index: int) -> str:
    number = cluster.draw("mac", index) & 0xFFFFFFFFFF
    return "02:" + ":".join(f"{number >> shift & 0xFF:02x}" for shift in (32, 24, 16, 8, 0))


def labels(cluster: Cluster, index: int) -> dict[str, str]:
    draw = cluster.draw("labels", index)
    return {"app": f"app-{draw % 50}", "tier": ("web", "db", "cache")[draw // 64 % 3], "pod-template-hash": "7d9c5"}


def pod_annotations(cluster: Cluster, index: int) -> dict[str, str]:
    """Return the annotations that the controller sets on a pod."""
    name, cidr = subnet_of(cluster, index)
    return {
        ALLOCATED: "true",
        ADDRESS: pod_address(cluster, index),
        "ovn.kubernetes.io/mac_address": mac(cluster, index),
        "ovn.kubernetes.io/cidr": str(cidr),
        "ovn.kubernetes.io/gateway": str(cidr[1]),
        "ovn.kubernetes.io/logical_switch": name,
        "ovn.kubernetes.io/logical_router": ROUTER,
        "ovn.kubernetes.io/pod_nic_type": "veth-pair",
        "ovn.kubernetes.io/routed": "true",
    }


def new_pod(cluster: Cluster, index: int) -> Object:
    """Return a new pod that is already scheduled, and not yet annotated."""
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": pod_name(cluster, index),
            "namespace": namespace_name(cluster, index),
            "labels": labels(cluster, index),
        },
        "spec": {
            "nodeName": node_name(cluster, cluster.draw("node", index)),
            "containers": [{"name": "main", "image": "registry.example/app:1", "ports": [{"containerPort": 8080}]}],
        },
    }


def pod(cluster: Cluster, index: int) -> Object:
    """Return a running, annotated pod as the API server stores it."""
    posted = new_pod(cluster, index)
    name, space = pod_name(cluster, index), namespace_name(cluster, index)
    meta = _meta(cluster, "pod", index, name, space, labels=posted["metadata"]["labels"])
    meta["annotations"] = pod_annotations(cluster, index)
    meta["generation"] = 1
    meta["ownerReferences"] = [
        {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": name[:-6], "uid": meta["uid"], "controller": True}
    ]
    meta["managedFields"] = [_managed("kube-controller-manager"), _managed("kube-ovn-controller"), _managed("kubelet")]
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": meta,
        "spec": {**posted["spec"], **_SPEC, "containers": [_container(cluster, index)]},
        "status": _status(pod_address(cluster, index)),
    }


def _managed(manager: str) -> Object:
    fields = {
        "f:metadata": {"f:labels": {".": {}, "f:app": {}, "f:tier": {}}, "f:annotations": {f"f:{ALLOCATED}": {}}},
        "f:spec": {"f:containers": {'k:{"name":"main"}': {".": {}, "f:image": {}, "f:ports": {}, "f:resources": {}}}},
        "f:status": {"f:conditions": {'k:{"type":"Ready"}': {".": {}, "f:status": {}, "f:lastProbeTime": {}}}},
    }
    return {"manager": manager, "operation": "Update", "apiVersion": "v1", "time": CREATED, "fieldsV1": fields}


_SPEC: Object = {
    "restartPolicy": "Always",
    "terminationGracePeriodSeconds": 30,
    "dnsPolicy": "ClusterFirst",
    "serviceAccountName": "default",
    "schedulerName": "default-scheduler",
    "securityContext": {},
    "preemptionPolicy": "PreemptLowerPriority",
    "priority": 0,
    "enableServiceLinks": True,
    "tolerations": [
        {"key": f"node.kubernetes.io/{what}", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300}
        for what in ("not-ready", "unreachable")
    ],
    "volumes": [
        {
            "name": "kube-api-access-x7k2p",
            "projected": {
                "defaultMode": 420,
                "sources": [
                    {"serviceAccountToken": {"expirationSeconds": 3607, "path": "token"}},
                    {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
                ],
            },
        }
    ],
}


def _container(cluster: Cluster, index: int) -> Object:
    return {
        "name": "main",
        "image": f"registry.example/app:{cluster.draw('image', index) % 20}",
        "imagePullPolicy": "IfNotPresent",
        "ports": [{"name": "http", "containerPort": 8080, "protocol": "TCP"}],
        "env": [{"name": f"SETTING_{number}", "value": f"value-{number}"} for number in range(6)],
        "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
        "readinessProbe": {"httpGet": {"path": "/ready", "port": 8080, "scheme": "HTTP"}, "periodSeconds": 10},
        "volumeMounts": [{"name": "kube-api-access-x7k2p", "readOnly": True, "mountPath": "/var/run/secrets"}],
        "terminationMessagePath": "/dev/termination-log",
        "terminationMessagePolicy": "File",
    }


def _status(host: str) -> Object:
    conditions = ("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled")
    return {
        "phase": "Running",
        "conditions": [
            {"type": name, "status": "True", "lastProbeTime": None, "lastTransitionTime": CREATED}
            for name in conditions
        ],
        "podIP": host,
        "podIPs": [{"ip": host}],
        "startTime": CREATED,
        "qosClass": "Burstable",
        "containerStatuses": [
            {
                "name": "main",
                "ready": True,
                "started": True,
                "restartCount": 0,
                "image": "registry.example/app:1",
                "imageID": "registry.example/app@sha256:" + "0" * 64,
                "containerID": "containerd://" + "1" * 64,
                "state": {"running": {"startedAt": CREATED}},
                "lastState": {},
            }
        ],
    }


def ip_body(cluster: Cluster, index: int, text: str, hardware: str) -> Object:
    """Return the request body that creates an IP object."""
    where, switch = node_name(cluster, cluster.draw("node", index)), subnet_of(cluster, index)[0]
    return {
        "apiVersion": "kubeovn.io/v1",
        "kind": "IP",
        "metadata": {
            "name": owner(cluster, index),
            "labels": {
                "ovn.kubernetes.io/subnet": switch,
                "ovn.kubernetes.io/node-name": where,
                switch: "",
                "ovn.kubernetes.io/ip_reserved": "false",
            },
        },
        "spec": {
            "podName": pod_name(cluster, index),
            "namespace": namespace_name(cluster, index),
            "subnet": switch,
            "attachSubnets": [],
            "nodeName": where,
            "ipAddress": text,
            "v4IpAddress": text,
            "v6IpAddress": "",
            "attachIps": [],
            "macAddress": hardware,
            "attachMacs": [],
            "containerID": "",
            "podType": "",
        },
    }


def ip(cluster: Cluster, index: int) -> Object:
    """Return the stored IP object of a running pod."""
    body = ip_body(cluster, index, pod_address(cluster, index), mac(cluster, index))
    meta = _meta(cluster, "ip", index, owner(cluster, index), labels=body["metadata"]["labels"], generation=1)
    meta["managedFields"] = [_managed("kube-ovn-controller")]
    return {**body, "metadata": meta}


# -- policies


def policy(cluster: Cluster, index: int) -> Object:
    """Return a NetworkPolicy with one peer.

    The cluster's initial policies come in threes that select all pods of one namespace, each with a different selector.
    With three policies per namespace, three select each pod. Every third policy has peers in other namespaces. Later
    policies select a fiftieth of a namespace's pods.
    """
    draw = cluster.draw("policy", index)
    tiers = ["web", "db", "cache"]
    every: tuple[Object, ...] = (
        {},
        {"matchExpressions": [{"key": "tier", "operator": "Exists"}]},
        {"matchExpressions": [{"key": "tier", "operator": "In", "values": tiers}]},
    )
    selected = every[index % 3] if index < cluster.policies else {"matchLabels": {"app": f"app-{index % 50}"}}
    peer: Object = {"podSelector": {"matchLabels": {"tier": tiers[draw % 3]}}}
    if index % 3 == 2:
        peer = {
            "podSelector": {"matchLabels": {"app": f"app-{draw % 50}"}},
            "namespaceSelector": {"matchLabels": {"team": f"team-{draw // 50 % 10}"}},
        }
    rules = [{"from": [peer], "ports": [{"protocol": "TCP", "port": 8080}]}]
    if cluster.wide_peers and index % 3 == 0:
        rules.append({"from": [{"namespaceSelector": {}}], "ports": [{"protocol": "TCP", "port": 9090}]})
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": _meta(
            cluster, "policy", index, f"policy-{index:04d}", namespace_name(cluster, index // 3), generation=1
        ),
        "spec": {
            "podSelector": selected,
            "policyTypes": ["Ingress"],
            "ingress": rules,
        },
    }


# -- Services


def service(name: str, space: str, vip: str, protocol: str = "TCP", **spec: Any) -> Object:
    """Return a Service on port 8080. It has no selector, because the bench writes its EndpointSlice."""
    ports = [{"name": "main", "protocol": protocol, "port": 8080, "targetPort": 8080}]
    spec = {"type": "ClusterIP", "clusterIP": vip, "clusterIPs": [vip], "ports": ports, **spec}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": space}, "spec": spec}


def endpoint(name: str, space: str, host: str, where: str) -> Object:
    target = {"kind": "Pod", "name": name, "namespace": space}
    return {"addresses": [host], "conditions": {"ready": True}, "nodeName": where, "targetRef": target}


def endpoint_slice(name: str, space: str, endpoints: list[Object], protocol: str = "TCP") -> Object:
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"name": name, "namespace": space, "labels": {"kubernetes.io/service-name": name}},
        "addressType": "IPv4",
        "ports": [{"name": "main", "protocol": protocol, "port": 8080}],
        "endpoints": endpoints,
    }


def pod_endpoint(cluster: Cluster, index: int, host: str = "") -> Object:
    where = node_name(cluster, cluster.draw("node", index))
    return endpoint(
        pod_name(cluster, index), namespace_name(cluster, index), host or pod_address(cluster, index), where
    )


def backends(cluster: Cluster, index: int) -> range:
    """Return the pods of a Service."""
    step = cluster.namespace_count
    first = index % step + index // step * 10 * step
    return range(first, first + 10 * step, step)


def _services(cluster: Cluster) -> Iterator[tuple[str, str, str, Object]]:
    for index in range(cluster.services):
        name, space = f"service-{index}", namespace_name(cluster, index)
        own = service(name, space, str(ipaddress.IPv4Address("10.100.0.1") + index))
        yield "", "v1", "services", {**own, "metadata": _meta(cluster, "service", index, name, space)}
        found = endpoint_slice(name, space, [pod_endpoint(cluster, one) for one in backends(cluster, index)])
        found["metadata"] |= _meta(cluster, "slice", index, name, space)
        yield "discovery.k8s.io", "v1", "endpointslices", found


def posted(obj: Object) -> Object:
    """Return an object without the metadata that the server sets."""
    kept = {name: obj["metadata"][name] for name in ("name", "namespace", "labels") if name in obj["metadata"]}
    return {**obj, "metadata": kept}


def everything(cluster: Cluster) -> Iterator[tuple[str, str, str, Object]]:
    """Yield (group, version, plural, object) for the whole cluster, parents first."""
    for index in range(cluster.node_count):
        yield "", "v1", "nodes", node(cluster, index)
    for index in range(cluster.namespace_count):
        yield "", "v1", "namespaces", namespace(cluster, index)
    for index in range(1, cluster.subnets):
        yield "kubeovn.io", "v1", "subnets", subnet(cluster, index)
    for index in range(cluster.policies):
        yield "networking.k8s.io", "v1", "networkpolicies", policy(cluster, index)
    for index in range(cluster.pods):
        yield "kubeovn.io", "v1", "ips", ip(cluster, index)
        yield "", "v1", "pods", pod(cluster, index)
    yield from _services(cluster)
