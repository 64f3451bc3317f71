"""The build keeps its files while Debian moves on. Real apt talks to a mirror and a snapshot archive on loopback."""

from __future__ import annotations

import shutil
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from local_debian import UNSIGNED, local_debian, sha256

pytestmark = [pytest.mark.features, pytest.mark.skipif(shutil.which("apt-get") is None, reason="needs apt")]
OVN = "ovn-central_26.03.1-1_all.deb"
NEXT_OVN = "ovn-central_26.09.0-1_all.deb"
OPENSSL = {"libssl3_3.5.1-1~deb13u1_all.deb", "openssl_3.5.1-1~deb13u1_all.deb"}
LOCKED = {OVN, *OPENSSL, "openvswitch-switch_4.0.0-2+b1_all.deb", "python3_3.13.5-1_all.deb"}
SOURCES = {f"{source}.{end}" for source in ("ovn_26.03.1-1", "openvswitch_4.0.0-2") for end in ("dsc", "tar.gz")}
RELEASE = """
import pathlib, sys, build_release as builder
builder.read_release = lambda _: builder.Release("1.0.0", "", "")
"""
MAKE_RELEASE = RELEASE + "builder.main()"
PACKAGE_OVN = RELEASE + "builder.package_ovn(builder.read_release({}), builder.require_locked_files(), pathlib.Path())"
PATCH = """
import fetch, northd
northd.TOOLS.clear()  # nothing is compiled, so the host needs no autotools
host = fetch.host_processor()
print(northd.patched_root(host, fetch.fetch("image", host, with_sources=True)))
"""


@pytest.fixture(scope="module")
def lock(tmp_path_factory):
    with local_debian(tmp_path_factory.mktemp("lock")) as debian:
        debian.python("refresh_lock.py")
        return debian.lock.read_text()


@pytest.fixture
def debian(tmp_path, lock):
    with local_debian(tmp_path) as debian:
        debian.lock.write_text(lock)
        yield debian


def remove(directory, name):
    (file,) = directory.rglob(name)
    file.unlink()


def test_the_lock_has_the_version_and_the_hash_of_each_file(debian, lock):
    rows = [line.split() for line in lock.splitlines() if "/pool/" in line]
    assert all(sha256(debian.mirror / path) == digest for *_, path, digest in rows)
    assert ["python3", "1:3.13.5-1", "20260111T080000Z"] in [row[:3] for row in rows]
    assert debian.fetch("image", "--sources")[0] == LOCKED | SOURCES
    assert debian.fetch("linux-source")[0] == {"linux-source-7.2_7.2.1-1_all.deb"}
    assert not [path for path in debian.requests if "/dists/" in path or "/snapshots/" in path]


def test_a_refresh_changes_only_what_is_new(debian, lock):
    debian.publish(ovn="26.03.2-1")
    release = debian.mirror / "debian/dists/sid/Release"
    release.write_text(release.read_text().replace("10 Mar", "17 Mar"))
    assert debian.python("refresh_lock.py").stdout == "locked ovn 26.03.2-1\nlocked ovn-central 26.03.2-1\n"
    changed = set(debian.lock.read_text().splitlines()) ^ set(lock.splitlines())
    assert {line.split()[0] for line in changed} == {"ovn", "ovn-central"}


def test_builds_at_one_time_download_each_file_once_and_later_ones_nothing(debian):
    with ThreadPoolExecutor() as pool:
        assert [names for names, _ in pool.map(debian.fetch, ["image"] * 3)] == [LOCKED] * 3
    debian.publish(ovn="26.09.0-1")
    assert debian.fetch("image") == (LOCKED, "")
    assert len(debian.requests) == len(LOCKED)


def test_a_damaged_file_of_the_cache_is_replaced(debian):
    debian.fetch("image")
    (cached,) = debian.cache.rglob(OVN)
    cached.write_bytes(b"damaged")
    debian.fetch("image")
    assert sha256(cached) == sha256(next(debian.mirror.rglob(OVN)))


def test_a_file_with_other_content_is_never_used(debian):
    (served,) = debian.mirror.rglob(OVN)
    served.write_bytes(served.read_bytes()[::-1])
    debian.take_snapshot("debian", "20260311T080000Z")
    assert "lists ovn 26.03.1-1, but does not deliver it" in debian.fetch("image", status=1)[1]
    assert not list(debian.cache.rglob(OVN))


def test_the_snapshot_archive_has_what_the_mirror_has_dropped(debian):
    debian.take_snapshot("debian", "20260311T080000Z")
    debian.take_snapshot("debian-security", "20260211T080000Z")
    debian.publish(ovn="26.09.0-1", openssl="3.5.2-1")
    names, messages = debian.fetch("image", "--sources")
    assert names == LOCKED | SOURCES
    assert "warning" not in messages


def test_the_mirrors_version_stands_in_until_the_locked_file_is_back(debian):
    debian.publish(ovn="26.09.0-1")
    for _ in ("online", "offline"):
        debian.requests.clear()
        names, messages = debian.fetch("image")
        assert names == LOCKED - {OVN} | {NEXT_OVN}
        assert "cannot get the locked ovn 26.03.1-1. Going on with the mirror's ovn 26.09.0-1" in messages
    assert debian.requests == []
    debian.publish()
    shutil.copytree(debian.mirror, debian.cache / "archives", dirs_exist_ok=True)
    assert debian.fetch("image") == (LOCKED, "")


def test_a_silent_snapshot_archive_is_asked_for_one_file_only(debian):
    debian.publish(ovn="26.09.0-1", openssl="3.5.2-1")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        names, messages = debian.fetch("image", DEBIAN_SNAPSHOT=f"http://127.0.0.1:{silent.getsockname()[1]}")
    assert NEXT_OVN in names
    assert messages.count("asking the snapshot archive") == 1


def test_a_lost_library_is_replaced_with_its_siblings_and_the_locked_ovn_stays(debian):
    debian.fetch("image", "--sources")
    remove(debian.cache, "libssl3_*")
    debian.publish(ovn="26.09.0-1", openssl="3.5.2-1")
    names, _ = debian.fetch("image", "--sources")
    assert names == LOCKED - OPENSSL | SOURCES | {"libssl3_3.5.2-1_all.deb", "openssl_3.5.2-1_all.deb"}


def test_ovn_and_its_source_are_replaced_together(debian):
    debian.fetch("image")
    debian.publish(ovn="26.09.0-1")
    assert debian.fetch("image", "--sources")[0] >= {NEXT_OVN, "ovn_26.09.0-1.dsc"}


def test_substitutes_need_signed_lists(debian):
    debian.publish(ovn="26.09.0-1")
    debian.apt_settings.write_text(debian.apt_settings.read_text().replace(UNSIGNED, ""))
    assert "is not signed" in debian.fetch("image", status=1)[1]


@pytest.mark.parametrize(("suite", "ovn"), [("unstable", OVN), ("stable", "ovn-central_25.03.0-1_all.deb")])
def test_ovn_suite_chooses_the_ovn(debian, suite, ovn):
    debian.fetch("image")
    assert ovn in debian.fetch("image", OVN_SUITE=suite)[0]


@pytest.mark.parametrize("setting", ["OVN_SUITE", "DEBIAN_SNAPSHOT"])
def test_a_wrong_setting_is_named(debian, setting):
    assert f"{setting} is off: set it to" in debian.fetch("image", status=1, **{setting: "off"})[1]


def test_a_broken_lock_is_named_with_its_line(debian):
    debian.lock.write_text("[image amd64]\n<<<<<<< HEAD\n")
    assert "debian.lock:2: " in debian.fetch("image", status=1)[1]


def test_a_release_refuses_the_substitutes_of_an_earlier_build(debian):
    debian.publish(ovn="26.03.2-1")
    debian.fetch("image", "--sources")
    assert "make release: Cannot get the locked ovn 26.03.1-1" in debian.python("-c", MAKE_RELEASE, status=1).stderr


@pytest.mark.parametrize("setting", [{"OVN_SUITE": "stable"}, {"PATCH_NORTHD": "no"}])
def test_a_release_refuses_settings_that_change_its_ovn(debian, setting):
    assert "Unset OVN_SUITE and PATCH_NORTHD" in debian.python("-c", MAKE_RELEASE, status=1, **setting).stderr


@pytest.mark.parametrize("version", ["25.03.0-1", "99.09.0-1"], ids=["older", "newer"])
def test_a_release_refuses_a_lock_with_another_series_of_ovn(debian, lock, version):
    debian.lock.write_text(lock.replace("26.03.1-1", version))
    assert f"amd64 has OVN {version}, but the tests use" in debian.python("-c", MAKE_RELEASE, status=1).stderr


def test_the_files_of_a_release_restore_its_ovn(debian):
    debian.python("-c", PACKAGE_OVN)
    shutil.rmtree(debian.cache)
    debian.cache.mkdir()
    debian.publish(ovn="26.09.0-1")
    shutil.rmtree(debian.mirror / "debian/pool/main/o/openvswitch")
    subprocess.run(["tar", "-xf", debian.image / "ovnbridge-1.0.0-ovn.tar", "-C", debian.cache], check=True)
    assert debian.fetch("image", "--sources")[0] == LOCKED | SOURCES


@pytest.mark.skipif(shutil.which("dpkg-source") is None, reason="needs dpkg-dev")
def test_a_patch_that_does_not_apply_is_an_error_once_the_source_is_locked(debian):
    debian.publish(ovn="26.09.0-1")
    unlocked = debian.python("-c", PATCH)
    assert unlocked.stdout == "None\n"
    assert "warning: image/northd.patch does not apply to the mirror's OVN 26.09.0-1" in unlocked.stderr
    debian.python("refresh_lock.py")
    assert "northd.patch does not apply to the locked OVN 26.09.0-1" in debian.python("-c", PATCH, status=1).stderr
