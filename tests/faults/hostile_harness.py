"""A harness that accepts invalid objects beside healthy pods."""

from __future__ import annotations

import asyncio
import copy
import json
from typing import Any

from ovnbridge_lab.api.errors import ApiError
from ovnbridge_lab.api.store import Change, Collection

from ovnbridge.features import FEATURES
from tests.faults.harness import Harness, Object
from tests.support.attachments import ATTACHMENTS
from tests.support.cluster import Json

RESOURCES = {kind.resource.kind: kind.resource for kind in FEATURES.kinds}


class HostileHarness(Harness):
    """Healthy pods in a subnet of their own, and whatever comes."""

    def _populate(self) -> None:
        super()._populate()
        self.create("apiextensions.k8s.io", "v1", "customresourcedefinitions", copy.deepcopy(ATTACHMENTS))

    def _observe(self, collection: Collection, change: Change) -> None:
        """Not watched: hostile objects may well claim that two pods have one address."""

    def write(self, obj: Json) -> bool:
        """Create an object of any kind, and return whether the API server accepts it. A rejection needs a message."""
        resource = RESOURCES[obj["kind"]]
        body = json.loads(json.dumps(obj)) | {"apiVersion": resource.api_version}
        if obj["kind"] == "Pod":
            body["spec"]["containers"] = [{"name": "c", "image": "i"}]
        try:
            self.create(resource.group, resource.version, resource.plural, body)
        except ApiError as error:
            rejection = error.message
        else:
            return True
        assert len(rejection) > 10
        return False

    def remove(self, obj: Json) -> None:
        resource, meta = RESOURCES[obj["kind"]], obj["metadata"]
        grace = 0 if obj["kind"] == "Pod" else None
        self._delete(resource.group, resource.version, resource.plural, meta.get("namespace", ""), meta["name"], grace)

    def stored(self, obj: Json) -> Object | None:
        resource, meta = RESOURCES[obj["kind"]], obj["metadata"]
        entry = self._collection(resource.group, resource.plural).objects.get((meta.get("namespace", ""), meta["name"]))
        return entry.decode() if entry is not None else None

    def warned(self) -> set[tuple[str, str, str]]:
        """Return kind, namespace and name of each object that has a non-empty warning from ovnbridge."""
        return {
            (about["kind"], about.get("namespace", ""), about["name"])
            for event in self.objects("", "events")
            if event["type"] == "Warning" and len(event["message"]) > 5
            for about in [event["involvedObject"]]
        }

    async def names(self, table: str) -> set[str]:
        return {row["name"] for row in (await self.rows(table))[table]}

    async def eventually(self, wrong: Any, what: str) -> None:
        """Until an asynchronous question finds nothing wrong."""
        async with asyncio.timeout(120):
            while found := await wrong():
                assert self._controller is not None
                assert self._controller.poll() is None, self._output()[-3000:]
                last = found
                await asyncio.sleep(0.2)
                print(f"{what}: {len(last)}, as {str(last[0])[:200]}")
