"""Sends an AdmissionReview to a webhook over HTTPS, and checks the form of the reply."""

from __future__ import annotations

import base64
import functools
import ssl

import aiohttp
import msgspec

from .errors import Object
from .store import Store

_REVIEW = {"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview"}
_DEFAULT_TIMEOUT = 10
_DEFAULT_PORT = 443


class CallError(Exception):
    """A webhook gave no valid reply. Its failurePolicy decides about the request."""


class WebhookClient:
    """Keeps connections to webhooks. `socket_factory` can open them in another network namespace."""

    def __init__(self, store: Store, socket_factory: aiohttp.SocketFactoryType | None) -> None:
        self._services = store.collection("", "services")
        self._socket_factory = socket_factory
        self._session: aiohttp.ClientSession | None = None

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()
            self._session = None

    async def call(self, webhook: Object, request: Object) -> Object:
        """Return the `response` of the webhook's review. Raises CallError."""
        if self._session is None:
            self._session = aiohttp.ClientSession(connector=aiohttp.TCPConnector(socket_factory=self._socket_factory))
        client_config = webhook["clientConfig"]
        url, server_name = self._address(client_config)
        timeout = aiohttp.ClientTimeout(total=webhook.get("timeoutSeconds", _DEFAULT_TIMEOUT))
        try:
            async with self._session.post(
                url,
                data=msgspec.json.encode({**_REVIEW, "request": request}),
                headers={"Content-Type": "application/json"},
                ssl=_trusting(client_config.get("caBundle", "")),
                server_hostname=server_name,
                timeout=timeout,
                allow_redirects=False,
                raise_for_status=True,
            ) as reply:
                review = msgspec.json.decode(await reply.read())
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise CallError(f"failed to call webhook: {str(error) or type(error).__name__}") from error
        return _response(review, request["uid"])

    def _address(self, client_config: Object) -> tuple[str, str | None]:
        """Return the URL to call, and the name in the webhook's certificate if that is not the URL's host."""
        reference = client_config.get("service")
        if reference is None:
            return client_config["url"], None
        namespace, name = reference["namespace"], reference["name"]
        service = self._services.objects.get((namespace, name))
        if service is None:
            raise CallError(f'failed to call webhook: service "{name}" not found')
        spec = service.decode()["spec"]
        host = spec.get("externalName") or spec["clusterIP"]
        if ":" in host:
            host = f"[{host}]"
        url = f"https://{host}:{reference.get('port', _DEFAULT_PORT)}{reference.get('path', '/')}"
        return url, f"{name}.{namespace}.svc"


@functools.cache
def _trusting(ca_bundle: str) -> ssl.SSLContext:
    context = ssl.create_default_context(cadata=base64.b64decode(ca_bundle).decode() or None)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # Python 3.13 demands extensions that Go does not
    return context


def _response(review: object, uid: str) -> Object:
    if not isinstance(review, dict) or not _REVIEW.items() <= review.items():
        raise CallError("received invalid webhook response: expected an AdmissionReview of admission.k8s.io/v1")
    response = review.get("response")
    if not isinstance(response, dict):
        raise CallError("received invalid webhook response: webhook response was absent")
    if response.get("uid") != uid:
        raise CallError(f'received invalid webhook response: expected response.uid="{uid}"')
    return response
