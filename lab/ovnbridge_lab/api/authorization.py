"""Authorizes the requests of ServiceAccounts by the stored Roles, ClusterRoles and their bindings.

It follows Kubernetes' RBAC, without aggregation and non-resource URLs. Every other user may do everything.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple
from urllib.parse import parse_qsl

from . import errors
from .errors import Object
from .query import Target, flag
from .store import Change, Collection, Store

_GROUP: Final = "rbac.authorization.k8s.io"
_ACCOUNT_PREFIX: Final = "system:serviceaccount:"
_VERBS: Final = {"POST": "create", "PUT": "update", "PATCH": "patch"}
_FOR_EVERYONE: Final = ("selfsubjectaccessreviews", "selfsubjectreviews")
"""The resources of the built-in ClusterRole `system:basic-user`."""


class _Grant(NamedTuple):
    namespace: str
    """Empty for the whole cluster."""
    rule: Object


class Authorizer:
    """Decides on each request to a resource."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._grants: dict[str, list[_Grant]] = {}
        store.listeners.append(self._changed)

    def check(self, user: str, method: str, target: Target, query_text: str) -> None:
        """Raise ApiError with status 403 if no rule allows the request."""
        if not user.startswith(_ACCOUNT_PREFIX) or target.plural in _FOR_EVERYONE:
            return
        query = dict(parse_qsl(query_text))
        verb = _verb(method, target, query)
        name = target.name
        if verb in ("list", "watch") and query.get("fieldSelector", "").startswith("metadata.name="):
            name = query["fieldSelector"].removeprefix("metadata.name=")
        resource = f"{target.plural}/{target.sub}" if target.sub else target.plural
        if user not in self._grants:
            self._grants[user] = list(self._grants_of(user))
        for namespace, rule in self._grants[user]:
            if namespace in ("", target.namespace) and _allows(rule, verb, target.group, resource, name):
                return
        scope = f'in the namespace "{target.namespace}"' if target.namespace else "at the cluster scope"
        why = f'User "{user}" cannot {verb} resource "{resource}" in API group "{target.group}" {scope}'
        raise errors.forbidden(target.group, target.plural, name, why)

    def _changed(self, collection: Collection, _: Change) -> None:
        if collection.group == _GROUP:
            self._grants.clear()

    def _grants_of(self, user: str) -> Iterator[_Grant]:
        for plural in ("clusterrolebindings", "rolebindings"):
            for (namespace, _), entry in self._store.collection(_GROUP, plural).objects.items():
                binding = entry.decode()
                if any(_user_name(subject, namespace) == user for subject in binding.get("subjects") or ()):
                    yield from (_Grant(namespace, rule) for rule in self._rules(binding["roleRef"], namespace))

    def _rules(self, reference: Object, namespace: str) -> list[Object]:
        plural, scope = ("roles", namespace) if reference["kind"] == "Role" else ("clusterroles", "")
        role = self._store.collection(_GROUP, plural).objects.get((scope, reference["name"]))
        return [] if role is None else role.decode().get("rules") or []


def _user_name(subject: Object, binding_namespace: str) -> str:
    if subject["kind"] == "ServiceAccount":
        return f"{_ACCOUNT_PREFIX}{subject.get('namespace') or binding_namespace}:{subject['name']}"
    return str(subject["name"]) if subject["kind"] == "User" else ""


def _verb(method: str, target: Target, query: dict[str, str]) -> str:
    if method in _VERBS:
        return _VERBS[method]
    if method == "DELETE":
        return "delete" if target.name else "deletecollection"
    if target.name:
        return "get"
    return "watch" if flag(query, "watch") else "list"


def _allows(rule: Object, verb: str, group: str, resource: str, name: str) -> bool:
    wanted = {"verbs": verb, "apiGroups": group, "resources": resource}
    if not all({value, "*"}.intersection(rule.get(field) or ()) for field, value in wanted.items()):
        return False
    return not rule.get("resourceNames") or name in rule["resourceNames"]
