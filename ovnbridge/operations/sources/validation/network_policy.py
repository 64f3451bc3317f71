"""The API server's rules for a NetworkPolicy that its schema cannot express. The object has passed the schema."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final, TypeAlias

from ovnbridge.model.numbers import is_whole

_Json: TypeAlias = Mapping[str, Any]
_LABEL_NAME: Final = r"[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?"
DNS_LABEL: Final = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_LABEL_KEY: Final = re.compile(rf"({DNS_LABEL}(\.{DNS_LABEL})*/)?{_LABEL_NAME}")
_LABEL_VALUE: Final = re.compile(rf"({_LABEL_NAME})?")


def is_one(manifest: _Json) -> bool:
    """Return whether an object is a NetworkPolicy of Kubernetes. Other products use the name too."""
    api_version = "networking.k8s.io/v1"
    return manifest.get("kind") == "NetworkPolicy" and manifest.get("apiVersion", api_version) == api_version


def errors(policy: _Json) -> Iterator[str]:
    """Yield the errors of a policy, each with its field's path."""
    spec = policy.get("spec", {})
    yield from _selector_errors(spec.get("podSelector", {}), "spec.podSelector")
    for direction, peers in (("ingress", "from"), ("egress", "to")):
        for rule_path, rule in _items(spec, direction, "spec"):
            for path, port in _items(rule, "ports", rule_path):
                yield from _port_errors(port, path)
            for path, peer in _items(rule, peers, rule_path):
                yield from _peer_errors(peer, path)


def _items(parent: _Json, field: str, path: str) -> Iterator[tuple[str, _Json]]:
    for index, item in enumerate(parent.get(field, ())):
        yield f"{path}.{field}[{index}]", item or {}


def _port_errors(port: _Json, path: str) -> Iterator[str]:
    if port.get("port") == "":
        yield f"{path}.port: it is empty; remove it to match all ports"
    if "endPort" not in port:
        return
    if not isinstance(port.get("port"), int):
        yield f"{path}.endPort: a range needs a number in port"
    elif port["endPort"] < port["port"]:
        yield f"{path}.endPort: {port['endPort']} is lower than port"


def _peer_errors(peer: _Json, path: str) -> Iterator[str]:
    selectors = [field for field in ("podSelector", "namespaceSelector") if field in peer]
    if bool(selectors) == ("ipBlock" in peer):
        yield f"{path}: set either ipBlock, or podSelector, namespaceSelector or both"
    for field in selectors:
        yield from _selector_errors(peer[field], f"{path}.{field}")
    if "ipBlock" in peer:
        yield from _block_errors(peer["ipBlock"], f"{path}.ipBlock")


def _block_errors(block: _Json, path: str) -> Iterator[str]:
    outer = _network(block["cidr"])
    if outer is None:
        yield f"{path}.cidr: {block['cidr']!r} is not a CIDR"
        return
    for index, text in enumerate(block.get("except", ())):
        inner = _network(text)
        if inner is None:
            yield f"{path}.except[{index}]: {text!r} is not a CIDR"
        elif inner.network_address not in outer or inner.prefixlen <= outer.prefixlen:
            yield f"{path}.except[{index}]: {text} is not a part of {block['cidr']}"


def _network(text: str | None) -> ipaddress.IPv4Network | ipaddress.IPv6Network | None:
    if not text or not is_whole(text.partition("/")[2]):
        return None
    try:
        return ipaddress.ip_network(text, strict=False)
    except ValueError:
        return None


def _selector_errors(selector: _Json, path: str) -> Iterator[str]:
    for key, value in selector.get("matchLabels", {}).items():
        yield from _label_errors(key, [value], f"{path}.matchLabels")
    for expression_path, expression in _items(selector, "matchExpressions", path):
        operator = expression.get("operator")
        values = expression.get("values", [])
        yield from _label_errors(expression.get("key", ""), values, expression_path)
        if operator in ("In", "NotIn") and not values:
            yield f"{expression_path}.values: the operator {operator} needs values"
        elif operator in ("Exists", "DoesNotExist") and values:
            yield f"{expression_path}.values: the operator {operator} takes no values"


def _label_errors(key: str, values: list[str | None], path: str) -> Iterator[str]:
    if not _LABEL_KEY.fullmatch(key):
        yield f"{path}: {key!r} is not a label key"
    for value in values:
        if not _LABEL_VALUE.fullmatch(value or ""):
            yield f"{path}: {value!r} is not a label value"
