"""`--from-dir` takes a sysdump's objects, databases and flags, and writes nothing else of an untrusted archive."""

from __future__ import annotations

import argparse
import io
import tarfile
import tempfile

import pytest

from ovnbridge.operations.sources import archive
from ovnbridge.operations.sources.files import InputError

DUMP = {"objects/pods.json": b"[]", "controller-flags": b"--a='b c'\n", "nb.db": b"north", "sb.db": b"south"}


@pytest.fixture
def packed(tmp_path, monkeypatch):
    """Write an archive, and return a command's arguments for it. A string in place of content makes a link."""
    (tmp_path / "temporary").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temporary"))

    def pack(files, prefix="", **arguments):
        with tarfile.open(tmp_path / "dump.tar.gz", "w:gz") as file:
            for name, content in files.items():
                member = tarfile.TarInfo(prefix + name)
                if isinstance(content, str):
                    member.type, member.linkname = tarfile.SYMTYPE, content
                    file.addfile(member)
                else:
                    member.size = len(content)
                    file.addfile(member, io.BytesIO(content))
        return argparse.Namespace(**{"from_dir": tmp_path / "dump.tar.gz", "nb": "", "sb": "", "rest": []} | arguments)

    return pack


@pytest.mark.parametrize("prefix", ["", "ovnbridge-sysdump-1/"])
def test_the_command_line_beats_the_archive_which_is_removed_afterwards(packed, prefix):
    values = packed(DUMP, prefix, sb="tcp:given", rest=["--a=given"])
    with archive.opened(values):
        assert (values.from_dir / "pods.json").read_bytes() == b"[]"
        assert (values.nb, values.sb) == (str(values.from_dir.with_name("nb.db")), "tcp:given")
        assert values.rest == ["--a=b c", "--a=given"]
    assert not values.from_dir.exists()


def test_a_database_that_could_not_be_collected_stays_unset(packed):
    values = packed({name: content for name, content in DUMP.items() if name != "nb.db"})
    with archive.opened(values):
        assert (values.nb, values.sb) == ("", str(values.from_dir.with_name("sb.db")))


@pytest.mark.parametrize("name", ["objects/pods.json", "controller-flags"])
def test_another_archive_is_not_taken_for_a_sysdump(packed, name):
    values = packed({name: DUMP[name], "nb.db": b""})
    with archive.opened(values):
        assert (values.from_dir.name, values.nb) == ("dump.tar.gz", "")


def test_a_link_is_neither_made_nor_followed(packed):
    values = packed({"objects/link.json": "../nb.db", **DUMP})
    with archive.opened(values):
        assert [file.name for file in values.from_dir.iterdir()] == ["pods.json"]


@pytest.mark.parametrize("name", ["../escaped", "{}/temporary/escaped"])
def test_a_file_outside_the_directory_is_refused(packed, tmp_path, name):
    values = packed({name.format(tmp_path): b"x"})
    with pytest.raises(InputError, match="escaped would be written outside"), archive.opened(values):
        pass
    assert list((tmp_path / "temporary").iterdir()) == []


def test_the_size_limit_counts_all_files_and_grows_with_the_archive(packed, monkeypatch):
    monkeypatch.setattr(archive, "_ALWAYS_UNPACKED", 0)
    values = packed(DUMP | {"objects/0": bytes(20_000)})
    with archive.opened(values):
        assert (values.from_dir / "0").stat().st_size == 20_000
    values = packed(DUMP | {f"objects/{number}": bytes(20_000) for number in range(30)})
    with pytest.raises(InputError, match="over 200 times its size"), archive.opened(values):
        pass


def test_empty_files_count_too(packed, monkeypatch):
    monkeypatch.setattr(archive, "_ALWAYS_UNPACKED", 2000)
    monkeypatch.setattr(archive, "_MAX_COMPRESSION", 0)
    values = packed(dict.fromkeys("abcde", b""))
    with pytest.raises(InputError, match="if you trust it"), archive.opened(values):
        pass
