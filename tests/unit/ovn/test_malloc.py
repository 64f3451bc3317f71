"""The allocator of OVN's daemons."""

from pathlib import Path

from ovnbridge.ovn import malloc


def test_a_daemon_keeps_the_libraries_that_its_container_preloads(monkeypatch):
    monkeypatch.setattr(Path, "exists", lambda _: True)
    monkeypatch.setenv("LD_PRELOAD", "/opt/profiler.so")
    preloaded = malloc.environment("ovn-northd")["LD_PRELOAD"].split()
    assert [Path(library).name for library in preloaded] == ["profiler.so", "libjemalloc.so.2"]
