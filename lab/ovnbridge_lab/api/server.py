"""`ApiServer`: serves on the given sockets, and exposes a URL, a kubeconfig, faults and request counters.

Every request passes `_supervise`, which counts it, applies injected faults, passes it to `Requests`, and converts
errors into Status responses.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections import Counter
from collections.abc import Iterable, Sequence

import msgspec
from aiohttp import SocketFactoryType, web

from . import proxy
from .admission import Admission, user_of
from .authorization import Authorizer
from .errors import ApiError, Object
from .faults import Faults
from .lifecycle import Lifecycle
from .objects import Objects, WriteOptions
from .query import parse_path
from .requests import Requests
from .resources import Registry
from .services import ServiceAllocator
from .store import Store
from .webhook_client import WebhookClient

LOG = logging.getLogger(__name__)
NAMESPACES = ("default", "kube-system", "kube-public", "kube-node-lease")
MAXIMUM_BODY = 8 << 20


class ApiServer:
    def __init__(
        self,
        *,
        service_cidrs: Sequence[str] = ("10.96.0.0/12",),
        history: int = 100_000,
        bookmark_interval: float = 10.0,
        dial: proxy.Dial | None = None,
        calls_webhooks: bool = False,
        webhook_sockets: SocketFactoryType | None = None,
        authorizes: bool = False,
    ) -> None:
        """With `calls_webhooks`, validating webhooks review writes. `webhook_sockets` creates the sockets for that.

        With `authorizes`, RBAC applies to ServiceAccounts.
        """
        self._dial = dial
        self._store = Store(history)
        self._authorizer = Authorizer(self._store) if authorizes else None
        self._registry = Registry(self._store)
        self._services = ServiceAllocator(service_cidrs)
        self._store.listeners.append(self._services.changed)
        self._objects = Objects(self._store, self._registry, self._services)
        self._lifecycle = Lifecycle(self._store, self._registry, self._objects)
        self.faults = Faults(self._store.compact)
        self._webhook_client = WebhookClient(self._store, webhook_sockets)
        admission = Admission(self._store, self._webhook_client if calls_webhooks else None)
        self._requests = Requests(
            self._store, self._registry, self._objects, self._lifecycle, self.faults, bookmark_interval, admission
        )
        self.requests: Counter[tuple[str, str]] = Counter()
        """Request counts by (HTTP method, "group/plural[/subresource]"). The core group is "core"."""
        self._runner: web.ServerRunner | None = None
        self.url = ""

    async def start(self, sockets: Sequence[socket.socket] = (), *, host: str = "127.0.0.1", port: int = 0) -> None:
        """Serve on already bound sockets or, without any, on an address."""
        self._create_initial_objects()
        # End a watch as soon as its client disconnects, not at the next event.
        server = web.Server(self._supervise, request_factory=_make_request, handler_cancellation=True)
        self._runner = web.ServerRunner(server, handle_signals=False, shutdown_timeout=0.5)
        await self._runner.setup()
        if sockets:
            for listener in sockets:
                await web.SockSite(self._runner, listener).start()
            self.url = _url(sockets[0].getsockname())
        else:
            await web.TCPSite(self._runner, host, port).start()
            self.url = _url(self._runner.addresses[0])

    async def stop(self) -> None:
        if self._runner is not None:
            self.faults.drop_watches()
            await self._runner.cleanup()
            await self._webhook_client.close()
            self._runner = None

    @property
    def version(self) -> int:
        """The resource version of the latest change."""
        return self._store.version

    def kubeconfig(self, url: str | None = None) -> Object:
        return {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "lab", "cluster": {"server": url or self.url}}],
            "users": [{"name": "lab", "user": {}}],
            "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "lab"}}],
            "current-context": "lab",
        }

    def restore(self, objects: Iterable[Object]) -> None:
        """Store objects unchanged, as the restore of a backup does. They keep their UIDs and statuses."""
        for obj in sorted(objects, key=lambda obj: obj["kind"] != "CustomResourceDefinition"):
            kind = (obj["apiVersion"], obj["kind"])
            resource = next(one for one in self._registry if (one.group_version, one.kind) == kind)
            key = (obj["metadata"].get("namespace", ""), obj["metadata"]["name"])
            resource.collection.write(key, resource.stored(obj))
            if obj["kind"] == "CustomResourceDefinition":
                self._registry.install(obj)

    def compact(self) -> None:
        """Discard all history, so that every earlier resourceVersion has expired."""
        self._store.compact()

    # -- requests ------------------------------------------------------------------------------------------

    async def _supervise(self, request: web.BaseRequest) -> web.StreamResponse:
        path, _, query = request.raw_path.partition("?")
        target = parse_path(path)
        self.requests[request.method, path if target is None else target.label()] += 1
        try:
            await self.faults.intercept(f"{request.method} {path}")
            if self._authorizer is not None and target is not None:
                self._authorizer.check(user_of(request.headers)["username"], request.method, target, query)
            if self._dial is not None and (node := proxy.PATH.fullmatch(request.raw_path)):
                return await proxy.forward(request, node, self._dial)
            return await self._requests.handle(request, target, query)
        except ApiError as refusal:
            return _error_response(refusal)
        except (asyncio.CancelledError, ConnectionError, web.HTTPException):
            raise
        except Exception as bug:
            LOG.exception("request_failed %s %s", request.method, request.raw_path)
            return _error_response(ApiError(500, f"Internal error occurred: {bug!r}"))

    # -- content -------------------------------------------------------------------------------------------

    def _create_initial_objects(self) -> None:
        options = WriteOptions()
        namespaces = self._registry.get("", "v1", "namespaces")
        if namespaces.collection.objects:
            return
        for name in NAMESPACES:
            self._objects.create(namespaces, "", {"metadata": {"name": name}}, options)
        cidrs = self._registry.get("networking.k8s.io", "v1", "servicecidrs")
        ranges = [str(network) for network in self._services.networks]
        cidr = {"metadata": {"name": "kubernetes"}, "spec": {"cidrs": ranges}}
        self._objects.create(cidrs, "", cidr, options)
        services = self._registry.get("", "v1", "services")
        service = {
            "metadata": {"name": "kubernetes", "labels": {"component": "apiserver", "provider": "kubernetes"}},
            "spec": {
                "clusterIP": str(self._services.networks[0][1]),
                "ports": [{"name": "https", "port": 443, "protocol": "TCP", "targetPort": 6443}],
            },
        }
        self._objects.create(services, "default", service, options)


def _error_response(refusal: ApiError) -> web.Response:
    headers = {"Content-Type": "application/json"}
    if refusal.retry_after is not None:
        headers["Retry-After"] = str(refusal.retry_after)
    return web.Response(body=msgspec.json.encode(refusal.status()), status=refusal.code, headers=headers)


def _make_request(message, payload, protocol, writer, task):  # type: ignore[no-untyped-def]
    """Create a request as aiohttp's default factory does, with a higher size limit."""
    loop = asyncio.get_running_loop()
    return web.BaseRequest(message, payload, protocol, writer, task, loop, client_max_size=MAXIMUM_BODY)


def _url(address: tuple[str, int] | tuple[str, int, int, int]) -> str:
    host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(address[0], address[0])
    return f"http://[{host}]:{address[1]}" if ":" in host else f"http://{host}:{address[1]}"
