"""Validating admission: calls the webhooks of the stored ValidatingWebhookConfigurations before a write.

The store's writes are synchronous, and a webhook's reply takes time. So a reviewed write runs twice: as a dry run,
whose result the webhooks see, and then for real. If the object changes in between, the review is repeated.
"""

from __future__ import annotations

import asyncio
import copy
import dataclasses
import logging
import uuid
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, TypeAlias

import msgspec

from . import actions, errors
from .errors import ApiError, Object
from .objects import WriteOptions
from .resources import Resource
from .store import Change, Collection, Entry, Key, Store
from .webhook_client import CallError, WebhookClient
from .webhook_match import Attributes, ConditionError, conditions_match, rules_match, selectors_match

LOG = logging.getLogger(__name__)

Apply: TypeAlias = Callable[[Any, WriteOptions], tuple[int, bytes]]
"""Performs a write with a request's body, which it may change. Returns the status code and the object."""


@dataclass(frozen=True, slots=True)
class Write:
    """One request to create, update or delete an object. The name in `key` is empty for a POST."""

    resource: Resource
    key: Key
    user: Object
    options: WriteOptions
    subresource: str = ""


def user_of(headers: Mapping[str, str]) -> Object:
    """Return the user of a request: the one that it impersonates, or else the owner of its token."""
    if "Impersonate-User" in headers:
        return {"username": headers["Impersonate-User"]}
    token = headers.get("Authorization", "").removeprefix("Bearer ")
    user: Object = actions.REVIEWS["tokenreviews"]({"spec": {"token": token}})["user"]
    return user


class Admission:
    """Reviews writes. Without a `client` it admits all of them."""

    def __init__(self, store: Store, client: WebhookClient | None = None) -> None:
        self._client = client
        self._namespaces = store.collection("", "namespaces")
        self._configurations = store.collection("admissionregistration.k8s.io", "validatingwebhookconfigurations")
        self._webhooks: list[Object] = []
        if client is not None:
            store.listeners.append(self._changed)

    def _changed(self, collection: Collection, change: Change) -> None:
        if collection is not self._configurations:
            return
        self._webhooks = []
        for entry in collection.objects.values():
            self._webhooks += entry.decode().get("webhooks") or ()

    async def write(self, write: Write, body: Any, apply: Apply) -> tuple[int, bytes]:
        """Create or update an object if the webhooks allow it. Raises ApiError."""
        stored = write.resource.collection.objects
        while True:
            entry = stored.get(write.key)
            attributes = Attributes(write.resource, "UPDATE" if entry else "CREATE", write.key[0], write.subresource)
            webhooks = [webhook for webhook in self._webhooks if rules_match(webhook, attributes)]
            if not webhooks:
                return apply(body, write.options)
            dry_run = dataclasses.replace(write.options, dry_run=True, warnings=[])
            proposed = msgspec.json.decode(apply(copy.deepcopy(body), dry_run)[1])
            warnings = await self._review(webhooks, write, _request(write, attributes, proposed, entry))
            if stored.get(write.key) is entry:
                break
        if entry is None:
            body["metadata"]["name"] = proposed["metadata"]["name"]  # keeps the result of generateName
        write.options.warnings.extend(warnings)
        return apply(body, write.options)

    async def check_deletion(self, write: Write) -> None:
        """Raise ApiError unless the webhooks allow the deletion of an object."""
        attributes = Attributes(write.resource, "DELETE", write.key[0])
        webhooks = [webhook for webhook in self._webhooks if rules_match(webhook, attributes)]
        entry = write.resource.collection.objects.get(write.key)
        if webhooks and entry is not None:
            warnings = await self._review(webhooks, write, _request(write, attributes, None, entry))
            write.options.warnings.extend(warnings)

    async def _review(self, webhooks: list[Object], write: Write, request: Object) -> list[str]:
        """Call the webhooks concurrently, and return their warnings. Raises ApiError for the first denial."""
        namespace_labels = self._namespace_labels(write, request)
        selected = [webhook for webhook in webhooks if selectors_match(webhook, request, namespace_labels)]
        responses = await asyncio.gather(*(self._response(webhook, write, request) for webhook in selected))
        warnings = [text for response in responses for text in response.get("warnings") or ()]
        for webhook, response in zip(selected, responses, strict=True):
            if response.get("allowed") is not True:
                raise _denial(webhook["name"], response.get("status") or {})
        return warnings

    async def _response(self, webhook: Object, write: Write, request: Object) -> Object:
        assert self._client is not None
        try:
            if not conditions_match(webhook, request):
                return {"allowed": True}
            return await self._client.call(webhook, {**request, "uid": str(uuid.uuid4())})
        except (CallError, ConditionError) as error:
            text = f'failed calling webhook "{webhook["name"]}": {error}'
            if webhook.get("failurePolicy") == "Ignore":
                LOG.warning("failing open, %s", text)
                return {"allowed": True}
            if isinstance(error, ConditionError):
                resource = write.resource
                raise errors.forbidden(resource.group, resource.plural, request["name"], str(error)) from error
            raise ApiError(500, f"Internal error occurred: {text}") from error

    def _namespace_labels(self, write: Write, request: Object) -> dict[str, str] | None:
        if write.resource.collection is self._namespaces:
            namespace = request["object"] or request["oldObject"]
            return dict(namespace["metadata"].get("labels") or {})
        entry = self._namespaces.objects.get(("", write.key[0]))
        return None if entry is None else dict(entry.labels)


def _request(write: Write, attributes: Attributes, proposed: Object | None, entry: Entry | None) -> Object:
    """Return an AdmissionRequest without its uid."""
    resource = write.resource
    kind = {"group": resource.group, "version": resource.version, "kind": resource.kind}
    plural = {"group": resource.group, "version": resource.version, "resource": resource.plural}
    request = {
        "kind": kind,
        "requestKind": kind,
        "resource": plural,
        "requestResource": plural,
        "name": write.key[1] if proposed is None else proposed["metadata"]["name"],
        "operation": attributes.operation,
        "userInfo": write.user,
        "object": proposed,
        "oldObject": None if entry is None else resource.decode(entry.data),
        "dryRun": write.options.dry_run,
    }
    if attributes.namespace:
        request["namespace"] = attributes.namespace
    if attributes.subresource:
        request["subResource"] = attributes.subresource
    return request


def _denial(webhook_name: str, status: Object) -> ApiError:
    denied = f'admission webhook "{webhook_name}" denied the request'
    explanation = status.get("message") or status.get("reason")
    message = f"{denied}: {explanation}" if explanation else f"{denied} without explanation"
    code = max(status.get("code", 0), 400)
    return ApiError(code, message, reason=status.get("reason", ""), details=status.get("details"))
