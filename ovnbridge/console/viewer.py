"""The person behind a request, and the namespaces that they may see."""

from __future__ import annotations

import msgspec


class Viewer(msgspec.Struct, frozen=True):
    """An authorized user. `namespaces` is None for one who may see the whole cluster."""

    name: str
    namespaces: frozenset[str] | None = None

    @property
    def is_tenant(self) -> bool:
        """Whether the viewer is limited to some namespaces."""
        return self.namespaces is not None

    def sees(self, namespace: str) -> bool:
        """Return whether the viewer may see objects of a namespace. "" stands for cluster-scoped objects."""
        return self.namespaces is None or namespace in self.namespaces

    def sees_key(self, key: str) -> bool:
        """Return whether the viewer may see the object with the key `namespace/name`, or `name` if cluster-scoped."""
        namespace, slash, _ = key.partition("/")
        return self.sees(namespace if slash else "")
