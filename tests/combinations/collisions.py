"""Draws objects whose names the product joins to a name that is in use, and objects named with its own words.

The name functions are applied to the cluster, which gives the names in use. Each name is then cut at its dots and
dashes, and the pieces are tried as the arguments of every function. For example, `ovn-cluster-net020` is the router
port of the default VPC, and also that of a Vpc `ovn` with a Subnet `cluster-net020`.
"""

from __future__ import annotations

import functools
import itertools
import re

from ovnbridge.model import resource as kinds
from tests.combinations import addresses, product_values
from tests.combinations.addresses import NODES
from tests.combinations.manifests import keyed
from tests.combinations.model import DEFAULT_VPC, Attachment, Peering, Pod, SecurityGroup, Subnet
from tests.combinations.trials import Part, Rule, Trial

ROLES = {
    "pod": "pod",
    "namespace": "namespace",
    "node": "node",
    "router": "vpc",
    "vpc": "vpc",
    "subnet": "subnet",
    "owner": "subnet",
    "rest": "node",
    "vip": "vip",
    "name": "group",
    "text": "pool",
}
"""By the name of a function's parameter, the kind of object that it names."""
CONSTANTS = {"version": 4, "vip_type": ""}
"""The arguments that are not names."""

_ONLY_WITH = {"localnet_port_name": "underlay", "u2o_owner": "u2o"}
_NAME = re.compile(r"[a-z0-9]+([.-][a-z0-9]+)*")
_COLLISIONS = 5
_WORDS = 3


def trials(drawing):
    """Return a trial with pods, which any tenant may name, and one with the objects of an administrator."""
    found = collisions_of(drawing.cluster)
    of_pods = [pair for pair in found if pair[1] == "port_name"]
    of_others = [pair for pair in found if pair not in of_pods]
    return (
        Trial("names of pods", Rule.NOTHING_CHANGES, (*_colliding(drawing, found, of_pods), _reserved_pod(drawing))),
        Trial("names", Rule.NOTHING_CHANGES, (*_colliding(drawing, found, of_others), *_reserved(drawing))),
    )


def collisions_of(cluster):
    """Return pairs of a name in use and of new objects that need it, by the names of the two functions."""
    in_use = list(_objects_in_use(cluster))
    existing = {entry for roles in in_use if "peering" not in roles for entry in roles.items()}
    found = {}
    for first, name in dict.fromkeys(_names_of(in_use)):
        for second, roles in _solutions(name):
            if _is_port(first) == _is_port(second) and _can_be_added(roles, existing):
                found.setdefault((first, second), []).append((name, roles))
    return found


def _is_port(function_name):
    """Ports and IP objects share one name space, and port groups and address sets another."""
    return function_name.endswith(("port_name", "_owner"))


def _objects_in_use(cluster):
    """Yield the names of objects that belong together, by role."""
    links = [(DEFAULT_VPC, "join"), (DEFAULT_VPC, "ovn-default")]
    links += [(attachment.vpc, "external") for attachment in cluster.all(Attachment)]
    yield from ({"vpc": vpc, "subnet": subnet, "node": node} for vpc, subnet in links for node in NODES)
    for subnet, node in itertools.product(cluster.all(Subnet), NODES):
        yield {"vpc": subnet.vpc, "subnet": subnet.name, "node": node, "underlay": subnet.underlay, "u2o": subnet.u2o}
    for peering in cluster.all(Peering):
        for near, far in (peering.vpcs, peering.vpcs[::-1]):
            yield {"vpc": near, "subnet": far, "peering": peering.name}
    yield from ({"group": group.name} for group in cluster.all(SecurityGroup))
    for pod in cluster.all(Pod):
        yield {"pod": pod.name, "namespace": pod.subnet} | ({"vip": f"vip-{pod.name}"} if pod.from_vip else {})


def _names_of(in_use):
    for function_name, (function, parameters) in product_values.name_functions().items():
        for roles in in_use:
            arguments = [CONSTANTS.get(parameter, roles.get(ROLES.get(parameter))) for parameter in parameters]
            has_row = function_name not in _ONLY_WITH or roles.get(_ONLY_WITH[function_name])
            if has_row and None not in arguments:
                yield function_name, function(*arguments)


@functools.cache
def _solutions(name):
    """Return each function that can return a name, with the objects for which it does."""
    starts = [0, *(match.end() for match in re.finditer(r"[^a-z0-9]", name))]
    ends = [*(start - 1 for start in starts[1:]), len(name)]
    pieces = {name[start:end] for start in starts for end in ends}
    pieces |= {piece.replace(".", "-") for piece in pieces}
    pieces = sorted(filter(_NAME.fullmatch, pieces))
    found = []
    for function_name, (function, parameters) in product_values.name_functions().items():
        choices = [[CONSTANTS[parameter]] if parameter in CONSTANTS else pieces for parameter in parameters]
        for arguments in itertools.product(*choices):
            if function(*arguments) == name:
                roles = {
                    ROLES[parameter]: value for parameter, value in zip(parameters, arguments) if parameter in ROLES
                }
                if function_name == "vip_object_port_name":
                    roles["namespace"] = "default"  # The port's name does not depend on it.
                if (function_name, roles) not in found:
                    found.append((function_name, roles))
    return found


def _can_be_added(roles, existing):
    """Return whether these objects can be created. A scenario adds no node, and only VPCs and namespaces are shared."""
    if roles.get("node", "node1") not in NODES or "." in roles.get("namespace", ""):
        return False
    own = [entry for entry in roles.items() if entry[0] not in ("node", "vpc", "namespace")]
    return bool(own) and existing.isdisjoint(own)


def _colliding(drawing, found, pairs):
    for pair in drawing.sample(pairs, _COLLISIONS):
        name, roles = drawing.choose(found[pair])
        yield Part(f"{name} by {' and '.join(pair)}", tuple(_objects(drawing, roles)), valid=False)


def _reserved_pod(drawing):
    pod, namespace = drawing.sample(product_values.reserved_words(), 2)
    namespace = drawing.choose((namespace, drawing.choose(drawing.cluster.all(Subnet)).name))
    objects = _objects(drawing, {"pod": pod, "namespace": namespace})
    return Part(f"the word {pod}", tuple(objects), valid=False)


def _reserved(drawing):
    for word in drawing.sample(product_values.reserved_words(), _WORDS):
        plain, other = drawing.name("named"), drawing.name("named")
        name = drawing.choose((word, f"{word}-{plain}", f"{plain}-{word}"))
        candidates = (
            {"vpc": name, "subnet": other},
            {"vpc": drawing.choose((other, DEFAULT_VPC)), "subnet": name},
            {"group": name, "pool": name, "vip": name, "namespace": "default"},
        )
        yield Part(f"the word {word}", tuple(_objects(drawing, drawing.choose(candidates))), valid=False)


def _objects(drawing, roles):
    if "namespace" in roles:
        yield keyed(kinds.NAMESPACE, roles["namespace"])
    if "vpc" in roles:
        yield keyed(kinds.VPC, roles["vpc"], {})
    if "subnet" in roles:
        yield drawing.subnet(roles["subnet"], vpc=roles.get("vpc", DEFAULT_VPC))
    if "group" in roles:
        yield keyed(kinds.SECURITY_GROUP, roles["group"], {"allowSameGroupTraffic": True})
    if "pool" in roles:
        address = addresses.DEFAULT_SUBNET.cidr(4)[1000 + drawing.number()]
        spec = {"subnet": "ovn-default", "ips": [str(address)], "enableAddressSet": True}
        yield keyed(kinds.IP_POOL, roles["pool"], spec)
    if "vip" in roles:
        yield keyed(kinds.VIP, roles["vip"], {"subnet": "ovn-default", "namespace": roles.get("namespace", "default")})
    if "pod" in roles:
        yield drawing.pod(roles["pod"], roles["namespace"])
