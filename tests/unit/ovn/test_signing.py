"""A node asks for its certificate again only when its request is gone."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from ovnbridge.kube import blocking
from ovnbridge.kube.blocking import RequestError
from ovnbridge.ovn.tools import ToolError
from ovnbridge.pki import openssl
from ovnbridge.pki import requests as signing


@pytest.mark.parametrize(("error", "requests"), [(blocking.NotFound("gone", 404), 2), (RequestError("busy", 503), 1)])
def test_the_status_shows_whether_a_request_is_gone(
    error: RequestError, requests: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    posted: list[Any] = []

    def request(path: str, body: Any = None) -> Any:
        if body is None:
            raise error
        posted.append(body)
        return {"metadata": {"name": "node404-x"}}

    monkeypatch.setattr(blocking, "request", request)
    openssl.have_key(tmp_path / "key")
    signer = signing.Signer("signer", "node404-")
    for _ in range(2):
        with pytest.raises(ToolError):
            signer.certificate("chassis", tmp_path / "key")
    assert len(posted) == requests
