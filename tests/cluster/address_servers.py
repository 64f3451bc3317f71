"""Pods that answer with their own address and the client's, and a client for them."""

from __future__ import annotations

from typing import Any

from tests.support import manifests

SERVER = """
import os, socket, threading
me = os.environ["IP"].encode()
datagrams = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); datagrams.bind(("", 7000))
streams = socket.create_server(("", 7000))
def answer():
    while True:
        _, who = datagrams.recvfrom(99); datagrams.sendto(me + b" " + who[0].encode(), who)
threading.Thread(target=answer, daemon=True).start()
while True:
    connection, who = streams.accept(); connection.sendall(me + b" " + who[0].encode()); connection.close()
"""
ASK = """
import socket, sys
try:
    with socket.create_connection((sys.argv[1], int(sys.argv[2])), 2) as s: print(s.recv(99).decode())
except OSError as error: print(type(error).__name__)
"""


def pod(name: str, node: str, *command: str, **labels: str) -> dict[str, Any]:
    address = {"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}
    container = {"image": "python", "command": list(command), "env": [address]}
    return manifests.pod(name, node, labels=labels, container=container)


def server(name: str, node: str, **labels: str) -> dict[str, Any]:
    return pod(name, node, "/usr/bin/python3", "-c", SERVER, app="server", **labels)
