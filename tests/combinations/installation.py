"""Puts the parts of a trial into the cluster, and takes them out again."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re

from ovnbridge_lab.client import ApiError
from ovnbridge_lab.processes import SLOWDOWN

from ovnbridge.model import resource as kinds
from tests.combinations import convergence
from tests.combinations.violations import Symptom, Violation
from tests.support.waiting import until

_WEBHOOK_SECONDS = 10 * SLOWDOWN
"""The webhook may reject a valid object until it has seen what that needs."""
_DOUBTFUL_POD_SECONDS = 6
"""How long a pod that need not start gets to start, or to be refused."""
_UNKNOWN_MAC_ADDRESS = "0a:00:00:00:02:01"
_FORWARDING = (
    "net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.eth0.rp_filter=0"
    " net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0"
)


def patches_for(stored, addition):
    """Return the merge patch that makes an addition to an object, and the one that undoes it."""
    patch, undo = {}, {}
    for field, value in addition.items():
        present = stored.get(field)
        if isinstance(value, dict):
            patch[field], undo[field] = patches_for(present or {}, value)
        else:
            patch[field] = [*(present or ()), *value] if isinstance(value, list) else value
            undo[field] = present
    return patch, undo


class Installation:
    """`admitted` has the parts of which the API server stored everything."""

    def __init__(self, lab, client, mac_addresses):
        self._lab = lab
        self._client = client
        self._mac_addresses = mac_addresses
        self._created = []
        self._undoing = []
        self.admitted = []

    async def add(self, parts, patience):
        """Store the parts, and wait for their pods. Returns the violations of valid parts."""
        violations = []
        for part in parts:
            try:
                for key, manifest in part.objects:
                    await _with_retries(part, self._create, key, manifest)
                for key, addition in part.additions:
                    await _with_retries(part, self._extend, key, addition)
            except ApiError as error:
                if part.valid:
                    violations.append(Violation(Symptom.VALID_OBJECT_REJECTED, key.resource.kind, f"{key}: {error}"))
            else:
                self.admitted.append(part)
        for found in await asyncio.gather(*(self._start_pods(part, patience) for part in self.admitted)):
            violations += found
        return violations

    async def remove(self):
        for key, patch in reversed(self._undoing):
            await self._client.patch(*key, patch)
        for key in reversed(self._created):
            # The controller deletes a workload that has its label and no owner.
            with contextlib.suppress(ApiError):
                await self._client.delete(*key)

        async def remaining():
            return [str(key) for key in await convergence.stored_objects(self._lab, self._created)]

        deadline = asyncio.get_running_loop().time() + convergence.SECONDS
        while keys := await remaining():
            if asyncio.get_running_loop().time() > deadline:
                raise TimeoutError(f"not deleted: {', '.join(keys)}")
            await asyncio.sleep(0.2)

    async def _create(self, key, manifest):
        def known(match):
            return self._mac_addresses.get(match[1], _UNKNOWN_MAC_ADDRESS)

        try:
            await self._client.create(key.resource, json.loads(re.sub(r"MAC_OF\((.*?)\)", known, json.dumps(manifest))))
        except ApiError as error:
            if not error.conflict:
                raise
        else:
            self._created.append(key)

    async def _extend(self, key, addition):
        patch, undo = patches_for(await self._client.get(*key), addition)
        await self._client.patch(*key, patch)
        self._undoing.append((key, undo))

    async def _start_pods(self, part, patience):
        for key in (key for key, _ in part.objects if key.resource == kinds.POD and key in self._created):
            violation = Violation(Symptom.NOT_CONVERGED, "pod of a trial")
            seconds = max(patience(violation), _DOUBTFUL_POD_SECONDS) if part.valid else _DOUBTFUL_POD_SECONDS
            if not await self._starts(key, seconds, may_be_refused=not part.valid):
                if part.valid:
                    reasons = await self._lab.why([await self._client.get(*key)], seconds)
                    return [Violation(violation.symptom, violation.subject, f"{part.label}: {reasons}")]
            elif key in part.forwarders:
                await self._lab.exec(key.name, "sysctl", "-qw", *_FORWARDING.split(), namespace=key.namespace)
        return []

    async def _starts(self, key, seconds, may_be_refused):
        async def outcome():
            await asyncio.sleep(0.2)
            if convergence.is_ready(key, await self._client.get(*key)):
                return "started"
            events = await self._lab.items(kinds.EVENT, key.namespace) if may_be_refused else ()
            return any(event["type"] == "Warning" and event["involvedObject"]["name"] == key.name for event in events)

        with contextlib.suppress(TimeoutError):
            return await until(outcome, timeout=seconds) == "started"
        return False


async def _with_retries(part, write, *arguments):
    deadline = asyncio.get_running_loop().time() + (_WEBHOOK_SECONDS if part.valid else 0)
    while True:
        try:
            await write(*arguments)
        except ApiError:
            if asyncio.get_running_loop().time() > deadline:
                raise
            await asyncio.sleep(0.1)
        else:
            # The webhook must have seen a namespace's grants before it judges the next part.
            return await asyncio.sleep(0.3 if arguments[0].resource == kinds.NAMESPACE else 0)
