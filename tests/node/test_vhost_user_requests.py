"""The attachment keys of vhost-user interfaces, and the mount of the socket's volume. `tests/dpdk` sends packets."""

from __future__ import annotations

import subprocess
import sys

import pytest

from ovnbridge.node.cni.request import CniError, Request
from ovnbridge.node.cni.vhost_user import socket_of
from ovnbridge.node.names import vhost_path

MOUNT_AND_CONNECT = """
import errno, socket, sys
from pathlib import Path
from ovnbridge.node.linux import socket_mounts

def connect(path):
    with socket.socket(socket.AF_UNIX) as client:
        print(errno.errorcode.get(client.connect_ex(str(path)), "connected"))

volume, target = Path("volume"), Path("target")
volume.mkdir()
servers = [socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX)]
for server, path in zip(servers, ("volume/own", "foreign")):
    server.bind(path)
    server.listen()
(volume / "link").symlink_to(Path("foreign").absolute())
socket_mounts.mount(volume, target)
socket_mounts.mount(volume, target)
for path in (target / "own", volume / "link", target / "link"):
    connect(path)
print(socket_mounts.is_mounted(target))
socket_mounts.unmount(target)
print(target.exists(), (volume / "own").exists())
"""


def request(volume="sockets", name="net.sock", **fields):
    return Request(command="ADD", interface="net1", vhost_user_socket_volume=volume, vhost_user_socket=name, **fields)


@pytest.mark.parametrize("name", ["", ".", "..", "../other", "/run/other", "a/b", "a\0", "a\n", "a" * 61])
def test_a_socket_name_is_one_file_name(name):
    with pytest.raises(CniError) as error:
        socket_of(request(name=name))
    assert "vhost_user_socket_name" in error.value.details


@pytest.mark.parametrize("volume", ["", "..", "../kubernetes.io~secret/token", "/"])
def test_a_volume_name_is_a_dns_label(volume):
    with pytest.raises(CniError) as error:
        socket_of(request(volume=volume))
    assert "vhost_user_socket_volume_name" in error.value.details


def test_kubevirt_has_a_fixed_volume_and_a_socket_for_each_interface():
    assert socket_of(request("", "", vhost_user_consumption="kubevirt")) == ("vhostuser-sockets", "net1")


def test_the_longest_path_fits_the_address_of_a_socket():
    assert len(vhost_path("h" * 15, str(socket_of(request(name="a" * 60))))) <= 107


@pytest.mark.root
def test_a_link_in_the_volume_does_not_lead_to_another_socket(tmp_path):
    command = ["unshare", "--mount", sys.executable, "-c", MOUNT_AND_CONNECT]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    if "need Linux 5.14" in done.stderr:
        pytest.skip("this kernel cannot mount with nosymfollow")
    assert done.stdout.splitlines() == ["connected", "connected", "ELOOP", "True", "False True"], done.stderr
