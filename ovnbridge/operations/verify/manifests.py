"""The objects that `verify` creates. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from ovnbridge.model import address
from ovnbridge.model.crd.tenant import NO_EGRESS, NODE_EGRESS, NetworkClass
from ovnbridge.model.tenant_objects import NAMESPACE_LABEL, REQUIRED
from ovnbridge.operations.installation.cluster import Json, name_of

LABEL: Final = "ovnbridge.io/verify"
"""Label of each namespace of a run. Its value is the name of the run's first namespace."""
TCP_PORT: Final = 8100
UDP_PORT: Final = 8101
GUARDED_PORT: Final = 8102
"""The TCP port that the policy closes."""
NETWORK: Final = "main"
_ACCOUNT: Final = "verify"
_POD_SECURITY: Final = "pod-security.kubernetes.io/enforce"
_TENANT_API: Final = "ovnbridge.io/v1alpha1"
_RBAC: Final = "rbac.authorization.k8s.io"
_LIFETIME_SECONDS: Final = 3600
_CHOSEN_HOST_BITS: Final = 6


class Image(NamedTuple):
    """The pods' image, and the names of the Secrets with which a node may pull it."""

    name: str
    secrets: tuple[str, ...] = ()


def _made(api_version: str, kind: str, space: str, name: str, **fields: object) -> Json:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name, "namespace": space}, **fields}


def first_namespace(name: str) -> Json:
    """Return the namespace in the default network. Its pods on the host network need the privileged level."""
    labels = {LABEL: name, _POD_SECURITY: "privileged"}
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}}


def tenant_namespace(name: str, first: Json, network_class: NetworkClass) -> Json:
    """Return a namespace that may use a class. Kubernetes deletes it with the first one."""
    selector = network_class.spec.namespace_selector
    labels = dict(selector.match_labels or {}) if selector else {}
    for wanted in (selector.match_expressions or ()) if selector else ():
        if wanted.operator in ("In", "Exists"):
            labels.setdefault(wanted.key, next(iter(wanted.values or ()), ""))
    labels |= {LABEL: name_of(first), NAMESPACE_LABEL: REQUIRED}
    labels.setdefault(_POD_SECURITY, "restricted")
    owner = {"apiVersion": "v1", "kind": "Namespace", "name": name_of(first), "uid": first["metadata"]["uid"]}
    metadata = {"name": name, "labels": labels, "ownerReferences": [owner]}
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}


def tenant_network(space: str, network_class: NetworkClass, *, has_egress: bool) -> Json:
    """Return a network with one subnet. In a class without pools, all networks choose the same CIDR."""
    subnet: Json = {"name": "pods", "primary": True}
    if not network_class.spec.pools and network_class.spec.allowed_cidrs:
        allowed = address.network(network_class.spec.allowed_cidrs[0])
        length = max(allowed.prefixlen, allowed.max_prefixlen - _CHOSEN_HOST_BITS)
        subnet["cidr"] = f"{allowed.network_address}/{length}"
    egress = NODE_EGRESS if has_egress else NO_EGRESS
    spec = {"className": network_class.metadata.name, "egress": egress, "subnets": [subnet]}
    return network_of(space) | {"spec": spec}


def network_of(space: str) -> Json:
    """Return the name of a tenant's network."""
    return _made(_TENANT_API, "TenantNetwork", space, NETWORK)


def public_address(space: str, pod: str) -> Json:
    """Return an address that leads only `TCP_PORT` to a pod."""
    return _made(
        _TENANT_API, "PublicAddress", space, pod, spec={"target": {"name": pod}, "ports": [{"port": TCP_PORT}]}
    )


def vpn(space: str) -> Json:
    """Return a VPN without peers."""
    return _made(_TENANT_API, "TenantVPN", space, NETWORK, spec={})


def account(space: str) -> Json:
    """Return the pods' ServiceAccount. A new namespace gets its default one only after a moment."""
    return _made("v1", "ServiceAccount", space, _ACCOUNT, automountServiceAccountToken=False)


def permission_to_clean(space: str) -> list[Json]:
    """Let the account read and delete its own namespace (`probe/abandoned.py`)."""
    rule = {"apiGroups": [""], "resources": ["namespaces"], "resourceNames": [space], "verbs": ["get", "delete"]}
    subjects = [{"kind": "ServiceAccount", "name": _ACCOUNT, "namespace": space}]
    role = {"apiGroup": _RBAC, "kind": "Role", "name": _ACCOUNT}
    return [
        _made(f"{_RBAC}/v1", "Role", space, _ACCOUNT, rules=[rule]),
        _made(f"{_RBAC}/v1", "RoleBinding", space, _ACCOUNT, subjects=subjects, roleRef=role),
    ]


def copied_secret(space: str, secret: Json) -> Json:
    """Return a pull Secret for another namespace."""
    return _made("v1", "Secret", space, name_of(secret), type=secret["type"], data=secret["data"])


def server(space: str, name: str, node: str, image: Image) -> Json:
    """Return a pod that answers with its namespace and name."""
    words = ("ovnbridge.probe.answers", str(TCP_PORT), str(UDP_PORT), f"{space}/{name}", str(GUARDED_PORT))
    # A name that gets no answer must not take the resolver's 40 s.
    options = [{"name": "timeout", "value": "1"}, {"name": "attempts", "value": "2"}]
    return _pod(space, name, node, image, words, {"dnsConfig": {"options": options}})


def visitor(space: str, name: str, node: str, image: Image) -> Json:
    """Return a server for a user's namespace. It fits a quota, and no Service selects it."""
    pod = server(space, name, node, Image(image.name))
    pod["metadata"]["labels"] = {LABEL: "", "sidecar.istio.io/inject": "false"}
    pod["spec"] |= {"serviceAccountName": "default", "automountServiceAccountToken": False}
    sizes = {"requests": {"cpu": "10m", "memory": "32Mi"}, "limits": {"cpu": "1", "memory": "128Mi"}}
    pod["spec"]["containers"][0]["resources"] = sizes
    return pod


def on_host(space: str, name: str, node: str, image: Image) -> Json:
    """Return a pod in a node's own network. It listens on no port."""
    fields = {"hostNetwork": True, "automountServiceAccountToken": True}
    return _pod(space, name, node, image, ("ovnbridge.probe.abandoned", space), fields)


def _pod(space: str, name: str, node: str, image: Image, words: Sequence[str], fields: Mapping[str, object]) -> Json:
    restricted = {
        "runAsNonRoot": True,
        "runAsUser": 65534,
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
        "seccompProfile": {"type": "RuntimeDefault"},
    }
    container = {
        "name": "verify",
        "image": image.name,
        "imagePullPolicy": "IfNotPresent",
        "command": ["python3", "-m", *words],
        "securityContext": restricted,
    }
    spec = {
        "nodeName": node,
        "serviceAccountName": _ACCOUNT,
        "tolerations": [{"operator": "Exists"}],
        "terminationGracePeriodSeconds": 0,
        "activeDeadlineSeconds": _LIFETIME_SECONDS,
        "imagePullSecrets": [{"name": secret} for secret in image.secrets],
        "containers": [container],
        **fields,
    }
    pod = _made("v1", "Pod", space, name, spec=spec)
    pod["metadata"]["labels"] = {"app": name}
    return pod


def service(space: str, name: str, kind: str) -> Json:
    """Return a Service for the pod of the same name."""
    ports = [{"name": "tcp", "port": TCP_PORT}, {"name": "udp", "port": UDP_PORT, "protocol": "UDP"}]
    spec = {"type": kind, "ipFamilyPolicy": "PreferDualStack", "selector": {"app": name}, "ports": ports}
    return _made("v1", "Service", space, name, spec=spec)


def policy(space: str) -> Json:
    """Return a NetworkPolicy that leaves only `TCP_PORT` open."""
    spec = {"podSelector": {}, "policyTypes": ["Ingress"], "ingress": [{"ports": [{"port": TCP_PORT}]}]}
    return _made("networking.k8s.io/v1", "NetworkPolicy", space, "guard", spec=spec)
