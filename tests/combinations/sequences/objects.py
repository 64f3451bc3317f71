"""The Kubernetes objects of a state."""

from __future__ import annotations

from ovnbridge_lab.kubevirt.objects import IMAGE, bridged_machine

from tests.combinations.sequences.model import APPLICATIONS, DAEMON_PORTS, MACHINE, PODS
from tests.support import manifests
from tests.support.scenarios.tenant_networks import network, network_class, ordered, peers, tenant

PORT = 80
PROBE_PORT = 81
CLUSTER_IPS = {"plain": "10.96.0.21", "team": "10.96.0.22"}
NODE_PORTS = {"plain": 30021, "team": 30022}
CLIENTS = ("plain/peer", "team/peer", "other/app", "importer/app", "stray/app", "friend/app")
_IMPORTS = [f"{application}/{name}" for application in APPLICATIONS for name in ("web", "members")]


def _object(version, kind, key, annotations=None, **spec):
    space, _, name = key.rpartition("/")
    metadata = {"name": name, "annotations": annotations or {}} | ({"namespace": space} if space else {})
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec}


def _pod(key, node, colour="", **container):
    space, _, name = key.partition("/")
    labels = {"colour": colour} if colour else {}
    container |= {"image": IMAGE, "command": ["sleep", "86400"]}
    return manifests.pod(
        name, node, namespace=space, labels=labels, container=container, terminationGracePeriodSeconds=0
    )


def _namespaces(*names):
    return {"matchExpressions": [{"key": "kubernetes.io/metadata.name", "operator": "In", "values": list(names)}]}


def namespaces():
    plain = [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}} for name in ("plain", "other")]
    return [*plain, *map(tenant, ("team", "importer", "stray", "friend"))]


def machine(space):
    return bridged_machine(space, MACHINE, {"colour": MACHINE})


def of_state(state):
    """Return the objects by kind, namespace and name."""
    objects = [*_networks(state), *(_pod(key, "node1") for key in CLIENTS), *_hostile(state)]
    for application in APPLICATIONS:
        objects += _application(state, application)
    return {(one["kind"], one["metadata"].get("namespace", ""), one["metadata"]["name"]): one for one in objects}


def _networks(state):
    imports = ["plain/*", "team/*"] if state.class_allows_imports else []
    yield network_class(allowedImports=imports, publicAddresses=True, peering={})
    yield network("team/main", egress=state.team_egress, peers=peers("friend/main") if state.is_peered else [])
    yield network("friend/main", peers=peers("team/main"))
    target = {"target": {"kind": "VirtualMachine", "name": MACHINE}} if state.is_published else {}
    yield ordered("PublicAddress", "team/public", ports=[{"port": PORT}], **target)
    yield network("importer/main", egress=state.importer_egress, imports=_IMPORTS if state.importer_imports else [])
    if not state.stray_is_deleted:
        yield network("stray/main", imports=_IMPORTS)


def _application(state, space):
    probe = {"tcpSocket": {"port": PROBE_PORT}, "periodSeconds": 1, "failureThreshold": 1, "timeoutSeconds": 5}
    for colour, node in PODS.items():
        yield _pod(f"{space}/{state.pod_of(colour)}", node, colour, readinessProbe=probe)
    shared = {"ovnbridge.io/namespaces": "importer,stray,other" if state.is_shared else "nobody"}
    first = {"name": "first", "port": PORT}
    more = [{"name": "second", "port": 8080}] if state.has_second_port else []
    selector = {"colour": state.selected}
    ports = [first | {"nodePort": NODE_PORTS[space]}, *(port | {"nodePort": NODE_PORTS[space] + 100} for port in more)]
    web = {"type": "NodePort", "clusterIP": CLUSTER_IPS[space], "ports": ports}
    yield _object("v1", "Service", f"{space}/web", shared, selector=selector, **web)
    yield _object(
        "v1", "Service", f"{space}/members", shared, selector=selector, clusterIP="None", ports=[first, *more]
    )
    servers = {"matchExpressions": [{"key": "colour", "operator": "Exists"}]}
    if state.has_network_policy:
        ingress = [{"from": [{"namespaceSelector": _namespaces(space, "importer", "stray")}]}]
        yield _object("networking.k8s.io/v1", "NetworkPolicy", f"{space}/clients", podSelector=servers, ingress=ingress)
    if state.has_admin_deny:
        rule = {"name": "some", "action": "Deny", "from": [{"namespaces": _namespaces(space, "other")}]}
        subject = {"pods": {"namespaceSelector": _namespaces(space), "podSelector": servers}}
        spec = {"tier": "Admin", "priority": 1 + APPLICATIONS.index(space), "subject": subject, "ingress": [rule]}
        yield _object("policy.networking.k8s.io/v1alpha2", "ClusterNetworkPolicy", space, **spec)


def _hostile(state):
    """The importer asks for the daemons' ports, in each way that it can."""
    if "exporter" in state.hostile:
        yield _pod("importer/squatter", "node1", ports=[{"containerPort": PORT, "hostPort": DAEMON_PORTS["exporter"]}])
    nobody = {"selector": {"colour": "none"}}
    if "health" in state.hostile:
        local = {"externalTrafficPolicy": "Local", "healthCheckNodePort": DAEMON_PORTS["health"]}
        yield _object(
            "v1", "Service", "importer/health", type="LoadBalancer", ports=[{"port": PORT}], **local, **nobody
        )
    if "proxy" in state.hostile:
        ports = [{"port": PORT, "nodePort": DAEMON_PORTS["proxy"]}]
        yield _object("v1", "Service", "importer/proxy", type="NodePort", ports=ports, **nobody)
