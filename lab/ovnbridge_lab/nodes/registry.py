"""The image registry of a lab. The nodes' containerd uses it for every registry that a manifest names.

It serves images in OCI layout: those built by `kubernetes/images`, and those added by `lab load`. For any other name it
serves a fallback image with common commands, in which `stand_in` replaces a missing program. The supervisor serves it
on the loopback address of every node.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import aiohttp.web
import msgspec
import structlog

from ovnbridge_lab.namespaces import Namespaces
from ovnbridge_lab.nodes.layout import MANIFEST, Layout

FALLBACK = "ovnbridge.dev/lab/debian:latest"


class Registry:
    """Serves several layouts as one; the first that has a name wins."""

    def __init__(self, layouts: Iterable[Layout]) -> None:
        self._layouts = tuple(layouts)
        self._runner: aiohttp.web.AppRunner | None = None

    async def start(self, namespaces: Namespaces, nodes: Iterable[str], port: int) -> None:
        application = aiohttp.web.Application()
        application.router.add_get("/v2/", self._version)
        application.router.add_get("/v2/{name:.+}/manifests/{reference}", self._manifest)
        application.router.add_get("/v2/{name:.+}/blobs/{digest}", self._blob)
        self._runner = aiohttp.web.AppRunner(application, access_log=None)
        await self._runner.setup()
        for node in nodes:
            bound = await namespaces.listen(node, "127.0.0.1", port)
            await aiohttp.web.SockSite(self._runner, bound).start()

    def resolve(self, image: str) -> str:
        """Return the digest of the image that is served under a name."""
        known = self._names()
        if image in known:
            return known[image]
        # Accept another tag, or another registry's copy, of a known image.
        for name, digest in known.items():
            if _program(name) == _program(image):
                return digest
        return known[FALLBACK]

    def _names(self) -> dict[str, str]:
        return {
            name: manifest["digest"] for layout in reversed(self._layouts) for name, manifest in layout.names().items()
        }

    def _path(self, digest: str) -> Path | None:
        kind, _, value = digest.partition(":")
        paths = [layout.blobs / value for layout in self._layouts] if kind == "sha256" and value.isalnum() else []
        return next((path for path in paths if path.exists()), None)

    async def _version(self, _: aiohttp.web.Request) -> aiohttp.web.Response:
        return aiohttp.web.json_response({})

    async def _manifest(self, request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        registry, name = request.query.get("ns", "docker.io"), request.match_info["name"]
        digest = reference = request.match_info["reference"]
        if ":" not in reference:
            digest = self.resolve(f"{registry}/{name}:{reference}")
        path = self._path(digest)
        if path is None:
            structlog.get_logger().info("image_unknown", image=f"{registry}/{name}", reference=reference)
            message = f"{registry}/{name}@{digest} is not in the lab, and a digest has no stand-in: `lab load` it"
            return _refusal("MANIFEST_UNKNOWN", message)
        content = path.read_bytes()
        kind = msgspec.json.decode(content).get("mediaType", MANIFEST)
        return aiohttp.web.Response(body=content, content_type=kind, headers={"Docker-Content-Digest": digest})

    async def _blob(self, request: aiohttp.web.Request) -> aiohttp.web.StreamResponse:
        path = self._path(request.match_info["digest"])
        if path is None:
            return _refusal("BLOB_UNKNOWN", "not in the lab")
        return aiohttp.web.FileResponse(path, headers={"Content-Type": "application/octet-stream"})


def _refusal(code: str, message: str) -> aiohttp.web.Response:
    return aiohttp.web.json_response({"errors": [{"code": code, "message": message}]}, status=404)


def _program(image: str) -> str:
    """Return the last path component of an image name, without its tag."""
    return image.rpartition("/")[2].partition(":")[0]
