"""Finds the ports of a pod to which the kubelet connects."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.model.kube import Container, PodSpec, Probe, ProbeTarget


def probed_ports(spec: PodSpec, *, with_hooks: bool = False) -> dict[int, bool]:
    """Return the ports of a pod's probes, each with whether a `tcpSocket` probe uses it.

    `with_hooks` adds those of `postStart` and `preStop`.
    """
    ports: dict[int, bool] = {}
    for container in (*(spec.containers or ()), *(spec.init_containers or ())):
        for port, only_opened in _ports(container, with_hooks=with_hooks):
            ports[port] = ports.get(port, False) or only_opened
    return ports


def probed_hosts(spec: PodSpec) -> Iterator[str]:
    """Yield the hosts that a pod's probes and hooks name in place of the pod."""
    for container in (*(spec.containers or ()), *(spec.init_containers or ())):
        yield from (target.host for _, target in _targets(container, with_hooks=True) if target.host)


def _ports(container: Container, *, with_hooks: bool) -> Iterator[tuple[int, bool]]:
    names = {port.name: port.container_port for port in container.ports or () if port.name}
    for probe, target in _targets(container, with_hooks=with_hooks):
        port = target.port if isinstance(target.port, int) else names.get(target.port, 0)
        if not target.host and 0 < port < 65536:
            yield port, target is probe.tcp_socket


def _targets(container: Container, *, with_hooks: bool) -> Iterator[tuple[Probe, ProbeTarget]]:
    probes = [container.startup_probe, container.readiness_probe, container.liveness_probe]
    if with_hooks and container.lifecycle is not None:
        probes += (container.lifecycle.post_start, container.lifecycle.pre_stop)
    for probe in filter(None, probes):
        for target in filter(None, (probe.http_get, probe.tcp_socket, probe.grpc)):
            yield probe, target
