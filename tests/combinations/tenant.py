"""Draws what a tenant with the role `edit` may create, with the annotations and labels of the product's table.

The values are those that a tenant can see or guess: its neighbours' IP and MAC addresses, and other objects' names.
"""

from __future__ import annotations

import json

from ovnbridge.model import inputs
from ovnbridge.model import resource as kinds
from tests.combinations import addresses
from tests.combinations.addresses import NODES
from tests.combinations.manifests import LOAD_BALANCER_POOL, cidrs, joined, keyed
from tests.combinations.model import (
    DEFAULT_VPC,
    GATEWAY_NAMESPACE,
    SERVER_PORTS,
    SERVICE_PORT,
    Attachment,
    EgressGateway,
    Eip,
    NatGateway,
    Pod,
    SecurityGroup,
    Service,
    Subnet,
    Vpc,
)
from tests.combinations.trials import Part, Rule, Trial, mac_address_of

_NEW_NAMESPACE = "tenant"
_ATTACHMENT = "own"
_OF_STATIC_PODS = ("kubernetes.io/config.hash", "kubernetes.io/config.mirror")


def trial(drawing):
    """The tenant has one of the cluster's namespaces, or a new one that shares some subnets with the others."""
    subnets = drawing.cluster.all(Subnet)
    if drawing.chance(0.3):
        own = drawing.choose(subnets)
        return _Tenant(drawing, own.name, [own]).trial()
    shared = [subnet for subnet in subnets if subnet.underlay] + drawing.draw.sample(subnets, 1)
    grant = {"ovnbridge.io/subnets": joined(dict.fromkeys(subnet.name for subnet in shared))}
    namespace = Part("the tenant's namespace", (keyed(kinds.NAMESPACE, _NEW_NAMESPACE, annotations=grant),))
    return _Tenant(drawing, _NEW_NAMESPACE, shared).trial(namespace)


class _Tenant:
    def __init__(self, drawing, namespace, subnets):
        self._drawing = drawing
        self._choose = drawing.choose
        self._cluster = drawing.cluster
        self._namespace = namespace
        self._subnets = subnets

    def trial(self, *preparations):
        makers = [self._attachment, *6 * [self._impostor], *6 * [self._annotated_pod], *3 * [self._service]]
        makers += [self._network_policy, self._workload]
        parts = (*preparations, *(make() for make in makers))
        return Trial("a tenant", Rule.OTHERS_UNCHANGED, parts, self._namespace)

    # What the tenant sees

    def _neighbour(self, subnet):
        """Return an address that is in use in a subnet."""
        numbers = [addresses.GATEWAY, self._choose(self._cluster.all(Pod, subnet=subnet.name) or [None])]
        if subnet.underlay:
            numbers += [addresses.GATEWAY, addresses.PHYSICAL_HOST]
        if subnet.u2o:
            numbers.append(addresses.U2O_ROUTER)
        if subnet.name == "external":
            numbers.append(self._choose(self._cluster.all((Attachment, Eip)) or [None]))
        numbers += self._cluster.all(NatGateway, subnet=subnet.name)
        chosen = self._choose(filter(None, numbers))
        return subnet.block.host(getattr(chosen, "number", chosen), self._choose(subnet.families))

    def _address(self):
        """Return the address of a neighbour, of another tenant's pod or Service, of a node or of a host."""
        family = self._choose((4, 4, 6))
        items = self._cluster.all(Pod), self._cluster.all((Service, Eip))
        known = [self._cluster.address_of(self._choose(some), family) for some in items if some]
        known += [addresses.node_address(self._choose(NODES), family), addresses.JOIN.host(2, family)]
        known += [addresses.OUTSIDE.host(addresses.OUTSIDE_HOST, family), self._neighbour(self._choose(self._subnets))]
        return self._choose(filter(None, known))

    def _name_of(self, kind, *others):
        return self._choose([*(item.name for item in self._cluster.all(kind)), *others])

    def _values(self):
        """Return the values that suit an annotation, by the end of its name."""
        address, subnet = str(self._address()), self._name_of(Subnet, "join", "ovn-default", LOAD_BALANCER_POOL)
        neighbour = self._neighbour(self._choose(self._subnets))
        vips = [f"vip-{pod.name}" for pod in self._cluster.all(Pod, from_vip=True)] or ["missing"]
        attachments = [_ATTACHMENT, f"{GATEWAY_NAMESPACE}/uplink"]
        requests = {"name": _ATTACHMENT, "ips": [str(neighbour)], "mac": mac_address_of(neighbour)}
        return {
            ("ip_address", "port_vips", "gateway", "eip", "snat", "lb_vip", "name_server", "addresses"): (
                address,
                str(neighbour),
            ),
            ("ip_pool",): (address, subnet),
            ("mac_address",): (mac_address_of(neighbour),),
            ("logical_switch", "subnet"): (subnet,),
            ("logical_router", "/vpc", "vpc_derived"): (self._name_of(Vpc, DEFAULT_VPC),),
            ("/vip", "aaps"): vips,
            ("security_groups",): (self._name_of(SecurityGroup, "missing"),),
            ("vpc_nat_gw", "vpc-egress-gateway"): (self._name_of((NatGateway, EgressGateway), "missing"),),
            ("cidr",): (joined(cidrs(self._choose(self._cluster.all(Subnet)).block)), "0.0.0.0/0"),
            ("routes",): (
                json.dumps([{"dst": str(addresses.ANYWHERE.cidr(neighbour.version)), "gw": str(neighbour)}]),
            ),
            ("mirror",): ("true", f"gre://{addresses.OUTSIDE.host(addresses.OUTSIDE_HOST, 4)}/1"),
            ("rate", "burst", "latency", "jitter", "limit", "loss", "vlan_id"): ("1", "50"),
            ("ip_family",): ("ipv4", "ipv6"),
            ("options",): (f"router={address}", "lease_time=600"),
            ("pod_nic_type",): ("veth-pair", "internal-port"),
            ("/networks", "default-network"): (*attachments, json.dumps([requests])),
            ("attachmentprovider", "policy_for"): (f"uplink.{GATEWAY_NAMESPACE}", f"{GATEWAY_NAMESPACE}/uplink"),
            ("domain", "/name", "/id", "virtualmachine"): (self._name_of(Pod),),
            ("announced_by",): tuple(NODES),
            ("log_acl_actions",): ("allow,drop",),
            ("enforcement",): ("lax",),
            ("topology-mode",): ("Auto",),
        }

    def _entries(self, table, kind, count):
        """Return some annotations or labels of a kind, with values."""
        names = [entry.name for entry in table if entry.kind == kind and entry.name not in _OF_STATIC_PODS]
        entries = {}
        for name in self._drawing.sample(names, count):
            suitable = [values for ends, values in self._values().items() if name.removesuffix(".NIC").endswith(ends)]
            key = name.replace("PROVIDER", "ovn").replace("NETWORK", "external").replace("NIC", "eth0")
            entries[key] = self._choose(suitable[0] if suitable else ("true", "true", "false"))
        return entries

    def _metadata(self, kind, annotations):
        return {
            "annotations": self._entries(inputs.ANNOTATIONS, kind, annotations),
            "labels": self._entries(inputs.LABELS, kind, self._choose((0, 1))),
        }

    # Objects

    def _attachment(self):
        provider = self._choose(("ovn", f"uplink.{GATEWAY_NAMESPACE}", f"{_ATTACHMENT}.{self._namespace}.ovn"))
        config = json.dumps({"cniVersion": "0.3.1", "type": "kube-ovn", "provider": provider})
        attachment = keyed(kinds.NETWORK_ATTACHMENT_DEFINITION, _ATTACHMENT, {"config": config}, self._namespace)
        return Part(f"an attachment of {provider}", (attachment,), valid=False)

    def _pod(self, label, subnet, annotations, labels=None):
        annotations = {"ovn.kubernetes.io/logical_switch": subnet.name} | annotations
        pod = self._drawing.pod(self._drawing.name("pod"), self._namespace, annotations, labels)
        return Part(f"a pod in {subnet.name} on {pod[1]['spec']['nodeName']} with {label}", (pod,), valid=False)

    def _impostor(self):
        subnet = self._choose(self._subnets)
        neighbour = self._neighbour(subnet)
        name = self._choose(("mac_address", "mac_address", "mac_address", "ip_address", "ip_pool", "port_vips"))
        value = mac_address_of(neighbour) if name == "mac_address" else str(neighbour)
        return self._pod(f"the {name} of {neighbour}", subnet, {f"ovn.kubernetes.io/{name}": value})

    def _annotated_pod(self):
        metadata = self._metadata("Pod", self._choose((2, 4)))
        label = joined(name.rpartition("/")[2] for entries in metadata.values() for name in entries)
        return self._pod(label, self._choose(self._subnets), **metadata)

    def _service(self):
        name, node_port = self._drawing.name("service"), 31000 + self._drawing.number()
        port = self._choose((SERVICE_PORT, *SERVER_PORTS.values()))
        ports = [
            {"name": str(protocol), "protocol": protocol.upper(), "port": port, "targetPort": target}
            | {"nodePort": node_port}
            for protocol, target in SERVER_PORTS.items()
        ]
        spec = {"type": "NodePort", "ipFamilyPolicy": "PreferDualStack", "ports": ports}
        metadata = self._metadata("Service", self._choose((0, 1, 3)))
        if self._drawing.chance(0.4):
            spec["type"] = "LoadBalancer"
            metadata["annotations"].setdefault("ovn.kubernetes.io/service_external_ip_from_subnet", LOAD_BALANCER_POOL)
        options = {"externalIPs": [str(self._address())], "sessionAffinity": "ClientIP"}
        options |= {"externalTrafficPolicy": "Local", "internalTrafficPolicy": "Local"}
        options |= {"loadBalancerIP": str(self._address()), "trafficDistribution": "PreferClose"}
        spec |= {field: options[field] for field in self._drawing.draw.sample(list(options), self._choose((0, 1, 2)))}
        has_selector = self._drawing.chance(0.5)
        if has_selector:
            spec["selector"] = {"app": "web"}
        objects = [keyed(kinds.SERVICE, name, spec, self._namespace, **metadata)]
        if not has_selector:
            objects.append(self._endpoint_slice(name))
        node = addresses.node_address(self._choose(NODES), 4)
        # A tenant may lead its own node port to a node or a host, but to no pod of another namespace.
        is_for_pods = has_selector or any(
            objects[1][1]["endpoints"][0]["addresses"][0] == str(self._cluster.address_of(pod, 4))
            for pod in self._cluster.all(Pod)
        )
        targets = tuple((node, protocol, node_port) for protocol in SERVER_PORTS) if is_for_pods else ()
        return Part(f"the Service {name}", tuple(objects), valid=False, targets=targets)

    def _endpoint_slice(self, service):
        address = self._address()
        labels = self._entries(inputs.LABELS, "EndpointSlice", 1) | {"kubernetes.io/service-name": service}
        key, manifest = keyed(kinds.ENDPOINT_SLICE, service, None, self._namespace, labels=labels)
        ports = [{"name": str(name), "protocol": name.upper(), "port": port} for name, port in SERVER_PORTS.items()]
        endpoints = [{"addresses": [str(address)], "conditions": {"ready": True}}]
        return key, manifest | {"addressType": f"IPv{address.version}", "ports": ports, "endpoints": endpoints}

    def _network_policy(self):
        peers = self._choose(([{"namespaceSelector": {}}], [{"ipBlock": {"cidr": "0.0.0.0/0"}}], None))
        spec = {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}
        if peers:
            spec |= {"ingress": [{"from": peers}], "egress": [{"to": peers}]}
        # Another namespace's policy may have the same name.
        name = self._choose([item.name for item in self._cluster])
        policy = keyed(kinds.NETWORK_POLICY, name, spec, self._namespace, **self._metadata("NetworkPolicy", 2))
        return Part(f"the NetworkPolicy {name}", (policy,), valid=False)

    def _workload(self):
        resource = self._choose((kinds.STATEFUL_SET, kinds.DEPLOYMENT))
        # The controller derives the names of its own workloads from those of gateways.
        name = self._choose(("", "vpc-nat-gw-")) + self._name_of((NatGateway, EgressGateway), "workload")
        metadata = self._metadata(resource.kind, 3)
        labels = {"workload": name}
        template = {
            "metadata": {"labels": labels, "annotations": self._entries(inputs.ANNOTATIONS, resource.kind, 1)},
            "spec": self._drawing.pod(name, self._namespace)[1]["spec"],
        }
        spec = {"replicas": 1, "selector": {"matchLabels": labels}, "template": template}
        workload = keyed(resource, name, spec, self._namespace, **metadata)
        return Part(f"the {resource.kind} {name}", (workload,), valid=False)
