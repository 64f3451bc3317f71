"""The commands need nothing of Linux, and take the kubeconfigs that kubectl takes."""

import asyncio
import json
import subprocess
import sys

import pytest

WITHOUT_LINUX = """
import asyncio, fcntl, os, runpy, socket, sys
only_linux = {
    os: ("memfd_create", "setns", "unshare", "CLONE_", "sched_getaffinity", "pidfd_", "O_PATH", "O_TMPFILE", "eventfd"),
    socket: ("TCP_KEEPIDLE", "AF_NETLINK", "AF_PACKET", "NETLINK_", "SO_MARK", "SO_PEERCRED", "SOCK_NONBLOCK"),
}
for module, prefixes in only_linux.items():
    for name in [name for name in dir(module) if name.startswith(prefixes)]:
        delattr(module, name)
runpy.run_module("ovnbridge", run_name="__main__")
"""


async def copy(reader, writer):
    while not reader.at_eof():
        writer.write(await reader.read(65536))
    writer.close()


@pytest.mark.parametrize(
    ("command", "verdict"), [("migrate", "Kube-OVN does not run"), ("upgrade", "no controller of ovnbridge")]
)
async def test_a_context_with_a_socks_proxy_and_a_plug_in_that_prompts(api, tmp_path, command, verdict):
    async def socks(reader, writer):
        """RFC 1928: no authentication, and CONNECT to an IPv4 address."""
        await reader.readexactly((await reader.readexactly(2))[1])
        writer.write(b"\5\0")
        ports.add(port := int.from_bytes((await reader.readexactly(10))[8:]))
        replies, requests = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"\5\0\0\1" + bytes(6))
        await asyncio.gather(copy(reader, requests), copy(replies, writer), return_exceptions=True)

    ports = set()
    config = api.kubeconfig()
    context = config.pop("current-context")
    cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
    reply = json.dumps({"status": {"token": user.pop("token", "any")}})
    user["exec"] = {"command": "sh", "args": ["-c", 'echo Enter the code >&2; echo "$0"', reply]}
    async with await asyncio.start_server(socks, "127.0.0.1") as proxy:
        cluster["proxy-url"] = f"socks5://127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
        (tmp_path / "config").write_text(json.dumps(config))
        words = (command, "check", "--kubeconfig=config", f"--context={context}")
        streams = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        process = await asyncio.create_subprocess_exec(
            sys.executable, "-c", WITHOUT_LINUX, *words, cwd=tmp_path, **streams
        )
        output = (await process.communicate())[0].decode()
    for expected in ("Enter the code", f"the cluster is {cluster['server']}", verdict):
        assert expected in output, output
    assert len(ports) == 1
