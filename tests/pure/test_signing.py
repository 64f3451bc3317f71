"""A node asks for its certificate again only when its request is gone."""

from __future__ import annotations

import io
from email.message import Message
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request

import pytest

from ovnbridge.ovn import members, signing
from ovnbridge.ovn.tools import ToolError


@pytest.mark.parametrize(("status", "requests"), [(404, 2), (503, 1)])
def test_the_status_says_whether_a_request_is_gone(
    status: int, requests: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    posted: list[Request] = []

    def urlopen(request: Request, **_: object) -> io.BytesIO:
        if request.data is None:
            raise HTTPError(request.full_url, status, "", Message(), io.BytesIO())
        posted.append(request)
        return io.BytesIO(b'{"metadata": {"name": "node404-x"}}')

    (tmp_path / "token").touch()
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "192.0.2.1")
    monkeypatch.setattr(members, "_ACCOUNT", tmp_path)
    monkeypatch.setattr("ssl.create_default_context", lambda cafile: None)
    monkeypatch.setattr("urllib.request.urlopen", urlopen)
    signing.have_key(tmp_path / "key")
    signer = signing.Signer("signer", "node404-")
    for _ in range(2):
        with pytest.raises(ToolError):
            signer.certificate("chassis", tmp_path / "key")
    assert len(posted) == requests
