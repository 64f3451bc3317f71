"""TLS between members and clients: only a certificate of the cluster's CA is accepted, and writes are restricted."""

from __future__ import annotations

import base64
import os
import ssl
import subprocess
from pathlib import Path
from typing import Any

import pytest
from ovn_harness import Member, cluster, until

from ovnbridge.ovn.certificate import NodeCertificate
from ovnbridge.ovn.databases import NODES_PORT
from ovnbridge.pki.openssl import make_authority, make_certificate, sign

pytestmark = pytest.mark.ovn


def write(directory: Path, files: dict[str, bytes]) -> None:
    """As kubelet does with a mounted Secret: all at once, by renaming."""
    directory.mkdir(exist_ok=True)
    for name, content in files.items():
        new = directory / f".{name}"
        new.write_bytes(content)
        new.replace(directory / name)


def identity(files: Path) -> list[str]:
    return [f"--private-key={files / 'key'}", f"--certificate={files / 'cert'}", f"--ca-cert={files / 'cacert'}"]


def list_switches(remote: str, files: Path) -> subprocess.CompletedProcess[str]:
    command = ["ovn-nbctl", f"--db={remote}", "--timeout=10", *identity(files), "ls-list"]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def test_strangers_stay_out_and_renewal_needs_no_restart(tmp_path: Path) -> None:
    authority, files, strange = make_authority(), tmp_path / "tls", tmp_path / "strange"
    write(files, make_certificate(authority))
    write(strange, make_certificate(make_authority()))
    with cluster(tmp_path / "members", 3, "91.4", ENABLE_SSL="true", OVN_TLS_DIR=str(files)) as made:
        remote = ",".join(f"ssl:{address}:6641" for address in made.addresses)
        assert list_switches(remote, files).returncode == 0
        assert list_switches(f"ssl:{made.addresses[0]}:6641", strange).returncode != 0
        assert list_switches(f"tcp:{made.addresses[0]}:6641", files).returncode != 0

        before = {member.address: (member.directory / "ovnnb_db.pid").read_text() for member in made.members.values()}
        renewed = make_certificate(authority)
        write(files, renewed)

        def served(address: str) -> str:
            return ssl.get_server_certificate((address, 6641))

        until("all serve the new one", lambda: {served(a) for a in made.addresses} == {renewed["cert"].decode()})
        assert list_switches(remote, files).returncode == 0
        assert all(member.is_member() for member in made.members.values())
        after = {member.address: (member.directory / "ovnnb_db.pid").read_text() for member in made.members.values()}
        assert after == before


def test_a_member_waits_for_its_certificate(tmp_path: Path) -> None:
    """A new installation starts everything at once, and the controller makes the certificates."""
    files, member = tmp_path / "tls", Member(tmp_path / "member", "127.91.8.1", ["127.91.8.1"])
    member.settings = {"ENABLE_SSL": "true", "OVN_TLS_DIR": str(files)}
    try:
        member.start()
        until("it says what it waits for", lambda: f"there is no {files / 'key'}" in member.log.read_text())
        write(files, make_certificate(make_authority()))
        until("it founds a cluster", member.is_member)
        assert list_switches("ssl:127.91.8.1:6641", files).returncode == 0
    finally:
        member.cut_power()


def node_files(directory: Path, chassis: str, servers: dict[str, bytes], nodes: dict[str, bytes]) -> Path:
    """What a node has: a certificate with its chassis' name, by the authority of nodes."""
    directory.mkdir()
    words = ("openssl", "req", "-new", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")
    where = ("-subj", f"/CN={chassis}", "-keyout", directory / "key", "-out", directory / "request")
    subprocess.run([*words, *where], check=True, capture_output=True)
    write(directory, {"cacert": servers["cacert"], "cert": sign(nodes, (directory / "request").read_bytes(), "10")})
    return directory


class Chassis:
    """A node's ovn-controller, and a switch whose interfaces are all dummies."""

    def __init__(self, directory: Path, files: Path, name: str, remote: str) -> None:
        directory.mkdir()
        self._places = {"OVS_RUNDIR": str(directory), "OVN_RUNDIR": str(directory), "OVS_DBDIR": str(directory)}
        self._remote = f"unix:{directory / 'db.sock'}"
        self._log = (directory / "log").open("wb")
        schema = "/usr/share/openvswitch/vswitch.ovsschema"
        subprocess.run(["ovsdb-tool", "create", directory / "conf.db", schema], check=True)
        self._processes = [self._start("ovsdb-server", f"--remote=p{self._remote}", str(directory / "conf.db"))]
        until("the switch's database", lambda: self.vsctl("init") is not None)
        ids = {"system-id": name, "ovn-remote": remote, "ovn-encap-type": "geneve", "ovn-encap-ip": "192.0.2.1"}
        self.vsctl("set", "Open_vSwitch", ".", *(f'external_ids:{key}="{value}"' for key, value in ids.items()))
        self._processes.append(self._start("ovs-vswitchd", "--enable-dummy=override", "--disable-system", self._remote))
        self._processes.append(self._start("ovn-controller", *identity(files), self._remote))

    def _start(self, program: str, *words: str) -> subprocess.Popen[bytes]:
        command = [program, "-vsyslog:off", *words]
        return subprocess.Popen(command, env={**os.environ, **self._places}, stdout=self._log, stderr=self._log)

    def vsctl(self, *words: str) -> str | None:
        """None when that fails."""
        command = ["ovs-vsctl", f"--db={self._remote}", "--no-wait", "--timeout=5", *words]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.stdout if done.returncode == 0 else None

    def end(self) -> None:
        for process in self._processes:
            process.kill()
            process.wait()
        self._log.close()


def test_a_node_writes_its_own_chassis_and_nothing_else(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """As the chart runs it: members have certificates of one authority, nodes of another."""
    servers, nodes, files = make_authority("servers"), make_authority("nodes"), tmp_path / "tls"
    write(files, {**make_certificate(servers), "nodes": nodes["cacert"]})
    lost = make_authority("nodes")
    mine, others = node_files(tmp_path / "n1", "n1", servers, lost), node_files(tmp_path / "n2", "n2", servers, nodes)

    def api_server(path: str, body: dict[str, Any] | None = None) -> dict[str, Any]:
        """It signs what was asked for last."""
        if body is not None:
            asked.append(base64.b64decode(body["spec"]["request"]))
            return {"metadata": {"name": "r"}}
        chain = sign(nodes, asked[-1], "365") + servers["cacert"]
        return {"status": {"certificate": base64.b64encode(chain).decode()}}

    asked: list[bytes] = []
    monkeypatch.setattr("ovnbridge.kube.blocking.request", api_server)
    with cluster(tmp_path / "members", 1, "91.5", ENABLE_SSL="true", OVN_TLS_DIR=str(files)) as made:
        address, member = made.addresses[0], made[0]
        for part in (("db", "sb"), ("relay",), ("northd",)):
            member.start(*part)

        def sbctl(who: Path, *words: str, port: int = NODES_PORT) -> subprocess.CompletedProcess[str]:
            options = (f"--db=ssl:{address}:{port}", "--timeout=5", "--no-leader-only", *identity(who))
            return subprocess.run(["ovn-sbctl", *options, *words], capture_output=True, text=True, check=False)

        def nbctl(*words: str) -> None:
            command = ["ovn-nbctl", f"--db=ssl:{address}:6641", "--timeout=10", *identity(files), *words]
            subprocess.run(command, check=True, capture_output=True)

        until("northd has said who may do what", lambda: "ovn-controller" in sbctl(others, "list", "RBAC_Role").stdout)
        nbctl("ls-add", "s", "--", "lsp-add", "s", "p", "--", "lsp-set-addresses", "p", "0a:00:00:00:00:01 10.0.0.1")
        chassis = Chassis(tmp_path / "switch", mine, "n1", f"ssl:{address}:{NODES_PORT}")
        port = ("add-port", "br-int", "p", "--", "set", "Interface", "p", "external_ids:iface-id=p")
        try:
            until(
                "ovn-controller is refused",
                lambda: "16642: connection dropped" in (tmp_path / "switch" / "log").read_text(),
            )
            monkeypatch.setenv("OVN_TLS_DIR", str(mine))
            certificate = NodeCertificate("n1")
            certificate.check([("127.0.0.1", 1), (address, NODES_PORT)])
            certificate.renew()
            until("ovn-controller has registered", lambda: "Chassis n1" in sbctl(mine, "show").stdout)
            until("the port is there", lambda: chassis.vsctl("--may-exist", *port) is not None)
            until("its pod's port is bound", lambda: "Port_Binding p" in sbctl(mine, "show").stdout)
        finally:
            chassis.end()

        assert sbctl(others, "chassis-add", "n2", "geneve", "192.0.2.2").returncode == 0
        for words in (
            ("set", "Chassis", "n2", "hostname=n1"),
            ("chassis-del", "n2"),
            ("chassis-add", "n3", "geneve", "192.0.2.3"),
            ("set", "SB_Global", ".", "nb_cfg=7"),
            ("--all", "destroy", "Logical_Flow"),
        ):
            rejected = sbctl(mine, *words)
            assert "RBAC rules for client" in rejected.stderr, words
        assert sbctl(mine, "show", port=6642).returncode != 0, "the database's own port is not for nodes"
        assert list_switches(f"ssl:{address}:6641", mine).returncode != 0
        assert sbctl(files, "show").returncode != 0, "nor is the nodes' port for others"

        for name, known, kept in (("n4", servers, True), ("n5", lost, False)):
            monkeypatch.setenv("OVN_TLS_DIR", str(node_files(tmp_path / name, name, known, nodes)))
            NodeCertificate(name).check([(address, NODES_PORT)])
            assert (tmp_path / name / "cert").exists() is kept, (
                "given up when it or the databases are of a lost authority"
            )


def test_a_cluster_in_clear_text_is_switched_over_member_by_member(tmp_path: Path) -> None:
    """As an upgrade does it; members keep the addresses by which they know each other."""
    files = tmp_path / "tls"
    write(files, make_certificate(make_authority()))
    with cluster(tmp_path / "members", 3, "91.7") as made:
        made.nbctl("ls-add", "kept")
        for member in made.members.values():
            member.cut_power()
            member.settings = {"ENABLE_SSL": "true", "OVN_TLS_DIR": str(files)}
            member.start()
            until("back in the cluster", member.is_member)
        remote = ",".join(f"ssl:{address}:6641" for address in made.addresses)
        assert "(kept)" in list_switches(remote, files).stdout
        assert list_switches(f"tcp:{made.addresses[0]}:6641", files).returncode != 0
