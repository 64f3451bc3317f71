"""Runs in a pod, and reaches a server that only this pod can reach, for a command on another computer.

    relay REMOTE           prints `+`, and then joins standard input and output to an OVSDB server
    post PORT PATH         sends a request to the role of this pod, and prints the status and the body of its reply

The command sends this file's text to `python3 -c`. It needs only the standard library, so it runs in the image of any
release and in Kube-OVN's.
"""

import asyncio
import http.client
import os
import ssl
import sys

_TLS = "/var/run/tls"


def _context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    return context


async def _relay(remote: str) -> None:
    scheme, _, place = remote.partition(":")
    if scheme == "unix":
        reader, writer = await asyncio.open_unix_connection(place)
    else:
        tls = _context() if scheme == "ssl" else None
        if tls:
            tls.load_verify_locations(f"{_TLS}/cacert")
            tls.load_cert_chain(f"{_TLS}/cert", f"{_TLS}/key")
        host, _, port = place.rpartition(":")
        reader, writer = await asyncio.wait_for(asyncio.open_connection(host.strip("[]"), port, ssl=tls), 5)

    def forward() -> None:
        writer.write(os.read(0, 65536) or os._exit(0))

    asyncio.get_event_loop().add_reader(0, forward)
    data = b"+"
    while data:
        sys.stdout.buffer.write(data)
        sys.stdout.flush()
        data = await reader.read(1 << 20)


def _post(port: str, path: str) -> None:
    tls = _context()
    tls.verify_mode = ssl.CERT_NONE  # A role's certificate is self-signed.
    host = f"127.0.0.1:{port}"
    for client in (http.client.HTTPConnection(host), http.client.HTTPSConnection(host, context=tls)):
        try:
            client.request("POST", path)
            reply = client.getresponse()
        except (OSError, http.client.HTTPException):
            continue
        sys.stdout.buffer.write(b"%d\n" % reply.status + reply.read())
        return
    sys.exit(f"nothing answers on port {port}")


if __name__ == "__main__":
    try:
        asyncio.run(_relay(sys.argv[2])) if sys.argv[1] == "relay" else _post(*sys.argv[2:])
    except (OSError, asyncio.TimeoutError) as error:  # noqa: UP041 - Kube-OVN's Python may be older than 3.11
        sys.exit(str(error) or "no answer")
