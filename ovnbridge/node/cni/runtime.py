"""Makes sure that the container runtime finds the CNI plug-in.

A runtime calls the network ready as soon as a configuration file exists, and looks for the plug-in only when a pod
starts. Its directory need not be the chart's: Debian's containerd has `/usr/lib/cni`. The chart cannot mount that,
because `/usr` is read-only on other hosts. So the agent reads the runtime's configuration, and installs the plug-in
through `/proc/PID/root`. If pods still fail, the kubelet's event names the directory.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from ovnbridge.model.cni_errors import unfound_plugin
from ovnbridge.model.kube import Pod
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.reporter import Reporter

_PROCESSES: Final = Path("/proc")
_CONFIG_OPTION: Final = re.compile(r"\0(?:--config|-c)[=\0]([^\0]+)")
_CONTAINERD_PLUGINS: Final = ("cri", "io.containerd.grpc.v1.cri", "io.containerd.cri.v1.runtime")
"""The section with the settings of CNI, in the versions 1 to 3 of the configuration."""
_POLL_SECONDS: Final = 5.0


def plugin_directories(processes: Path = _PROCESSES) -> list[Path]:
    """Return the directories that the configuration of this node's runtime names, as this process reaches them.

    It is empty if the runtime is unknown, or has its default. Blocking.
    """
    for process in processes.glob("[0-9]*"):
        with contextlib.suppress(OSError):  # The process has ended.
            read = _RUNTIMES.get((process / "comm").read_text().strip())
            if read is None or (process / "ns/net").readlink() != (processes / "self/ns/net").readlink():
                continue
            option = _CONFIG_OPTION.search((process / "cmdline").read_text())
            root = process / "root"
            if named := read(root, option[1] if option else ""):
                return [_below(root, directory) for directory in named]
    return []


def _of_containerd(root: Path, config: str) -> list[str]:
    main = _below(root, config or "/etc/containerd/config.toml")
    imports: list[Path] = []
    for pattern in map(str, _parsed(main).get("imports", ())):
        imports += sorted((root if pattern.startswith("/") else main.parent).glob(pattern.lstrip("/")))
    named: list[str] = []
    for file in (main, *imports):
        for plugin in _CONTAINERD_PLUGINS:
            cni = _parsed(file).get("plugins", {}).get(plugin, {}).get("cni", {})
            named = [cni["bin_dir"]] if cni.get("bin_dir") else cni.get("bin_dirs") or named
    return named


def _of_crio(root: Path, config: str) -> list[str]:
    named: list[str] = []
    for file in (_below(root, config or "/etc/crio/crio.conf"), *sorted(root.glob("etc/crio/crio.conf.d/*"))):
        named = _parsed(file).get("crio", {}).get("network", {}).get("plugin_dirs") or named
    return named


_RUNTIMES: Final = {"containerd": _of_containerd, "crio": _of_crio}


def _below(root: Path, path: str) -> Path:
    return root / path.lstrip("/")


def _parsed(file: Path) -> Mapping[str, Any]:
    try:
        return tomllib.loads(file.read_text())
    except (OSError, ValueError):
        return {}


class PluginWatch:
    """Reads the kubelet's events about waiting pods, until the runtime has called the plug-in."""

    def __init__(self, cluster: ClusterView, reporter: Reporter) -> None:
        self._cluster = cluster
        self._reporter = reporter
        self._is_called = False
        self.problem = ""
        self.changed = asyncio.Event()

    def called(self) -> None:
        """Note a request of the plug-in."""
        self._is_called = True
        self._set("")

    async def run(self) -> None:
        """Poll until the first request."""
        while not self._is_called:
            await asyncio.sleep(_POLL_SECONDS)
            if problem := await self._latest_problem():
                self._set(problem)

    async def _latest_problem(self) -> str:
        pod = next(self._waiting_pods(), None)
        if pod is None or self._is_called:
            return ""
        warning = await self._reporter.pod_warning(pod, of_kubelet=True)
        return "" if self._is_called else unfound_plugin(warning)

    def _waiting_pods(self) -> Iterator[Pod]:
        return (pod for pod in self._cluster.pods.values() if pod.status.phase == "Pending" and not pod.status.pod_ip)

    def _set(self, problem: str) -> None:
        if problem != self.problem:
            self.problem = problem
            self.changed.set()
