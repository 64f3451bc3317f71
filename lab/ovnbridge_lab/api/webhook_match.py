"""Decides whether an admission webhook applies to a request: by its rules, its selectors and its matchConditions."""

from __future__ import annotations

import functools
from dataclasses import dataclass
from typing import TYPE_CHECKING

from ovnbridge_lab.workloads import selectors

from .errors import Object
from .resources import Resource

if TYPE_CHECKING:
    from cel_expr_python import cel


class ConditionError(Exception):
    """A matchCondition has no boolean result. The webhook's failurePolicy decides about the request."""


@dataclass(frozen=True, slots=True)
class Attributes:
    """What a write request does, apart from its objects."""

    resource: Resource
    operation: str
    namespace: str
    subresource: str = ""


def rules_match(webhook: Object, attributes: Attributes) -> bool:
    """Return whether one of the webhook's rules covers the request."""
    if attributes.resource.group == "admissionregistration.k8s.io":
        return False  # a broken webhook must not prevent its own removal
    return any(_rule_matches(rule, attributes) for rule in webhook.get("rules") or ())


def _rule_matches(rule: Object, attributes: Attributes) -> bool:
    resource = attributes.resource
    scope = "Namespaced" if resource.namespaced else "Cluster"
    return (
        rule.get("scope", "*") in ("*", scope)
        and _lists(rule, "operations", attributes.operation)
        and _lists(rule, "apiGroups", resource.group)
        and _lists(rule, "apiVersions", resource.version)
        and any(_names_resource(pattern, attributes) for pattern in rule.get("resources") or ())
    )


def _lists(rule: Object, field: str, value: str) -> bool:
    listed = rule.get(field) or ()
    return "*" in listed or value in listed


def _names_resource(pattern: str, attributes: Attributes) -> bool:
    plural, _, subresource = pattern.partition("/")
    return plural in ("*", attributes.resource.plural) and subresource in ("*", attributes.subresource)


def selectors_match(webhook: Object, request: Object, namespace_labels: dict[str, str] | None) -> bool:
    """Evaluate both selectors. `namespace_labels` is None for an object outside namespaces."""
    in_namespace = namespace_labels is not None
    if in_namespace and not selectors.matches(webhook.get("namespaceSelector") or {}, namespace_labels):
        return False
    versions = [version for version in (request["object"], request["oldObject"]) if version is not None]
    selector = webhook.get("objectSelector") or {}
    return any(selectors.matches(selector, version["metadata"].get("labels")) for version in versions)


def conditions_match(webhook: Object, request: Object) -> bool:
    """Return whether all matchConditions hold. A false condition takes precedence over another's ConditionError."""
    variables = {"request": request, "object": request["object"], "oldObject": request["oldObject"]}
    failures = []
    for condition in webhook.get("matchConditions") or ():
        expression = condition["expression"]
        try:
            result = _compiled(expression).eval(data=variables).value()
        except RuntimeError as error:
            result = error
        if result is False:
            return False
        if result is not True:
            failures.append(f"expression '{expression}' resulted in error: {result}")
    if failures:
        raise ConditionError("; ".join(failures))
    return True


@functools.cache
def _compiled(expression: str) -> cel.Expression:
    # The lab has no `authorizer`. Unchecked, an expression fails only if its result depends on that.
    return _environment().compile(expression, disable_check="authorizer" in expression)


@functools.cache
def _environment() -> cel.Env:
    # The package belongs to the extra `lab`. A lab without webhooks starts without it.
    from cel_expr_python import cel
    from cel_expr_python.ext import ext_optional, ext_strings

    variables = dict.fromkeys(("request", "object", "oldObject"), cel.Type.DYN)
    return cel.NewEnv(variables=variables, extensions=[ext_optional.ExtOptional(), ext_strings.ExtStrings()])
