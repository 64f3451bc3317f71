"""`doctor` reports the writes that SB's RBAC has rejected, from the logs of the ovn-controller pods."""

from __future__ import annotations

import json

from ovnbridge.kube.connection import ApiError
from ovnbridge.operations.checks.denied_writes import denied_writes

# Lines of ovn-controller 26.03.1.
CONNECTED = b"2026-12-29T21:03:30Z|00011|main|INFO|OVNSB IDL reconnected, force recompute.\n"
DENIED = (
    rb'2026-12-29T21:03:37Z|00050|ovsdb_idl|WARN|transaction error: {"details":"RBAC rules for client \"node2\" role'
    rb' \"ovn-controller\" prohibit modification of table \"BFD\".","error":"permission error"}'
)


class Api:
    """Has one ovn-controller pod on each node, with a log or an error."""

    def __init__(self, **logs):
        self._logs = logs

    async def request(self, _method, path, params):
        if path == "/api/v1/namespaces/kube-system/pods":
            pods = [
                {"metadata": {"name": node}, "spec": {"nodeName": node, "containers": [{"name": "c"}]}}
                for node in self._logs
            ]
            return json.dumps({"items": pods}).encode()
        log = self._logs[path.removeprefix("/api/v1/namespaces/kube-system/pods/").removesuffix("/log")]
        if isinstance(log, ApiError):
            raise log
        return log


async def test_a_rejected_write_is_an_error_and_an_unreadable_log_is_a_note():
    api = Api(node1=CONNECTED, node2=CONNECTED + DENIED, node3=ApiError(403, "Forbidden", "cannot get pods/log"))
    denied, unread = await denied_writes(api, "kube-system")
    assert (denied.check, denied.severity, denied.objects) == ("write-denied", "error", ("Node node2",))
    assert "BFD" in denied.message
    assert (unread.check, unread.severity, unread.objects) == ("not-observed", "note", ("Node node3",))
    assert "cannot get pods/log" in unread.message
