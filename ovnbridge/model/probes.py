"""Finds the ports of a pod to which the kubelet connects."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.model.kube import Container, PodSpec


def probed_ports(spec: PodSpec, *, with_hooks: bool = False) -> dict[int, bool]:
    """Return the ports of a pod's probes, each with whether a `tcpSocket` probe uses it.

    `with_hooks` adds those of `postStart` and `preStop`.
    """
    ports: dict[int, bool] = {}
    for container in (*(spec.containers or ()), *(spec.init_containers or ())):
        for port, only_opened in _ports(container, with_hooks=with_hooks):
            ports[port] = ports.get(port, False) or only_opened
    return ports


def _ports(container: Container, *, with_hooks: bool) -> Iterator[tuple[int, bool]]:
    names = {port.name: port.container_port for port in container.ports or () if port.name}
    probes = [container.startup_probe, container.readiness_probe, container.liveness_probe]
    if with_hooks and container.lifecycle is not None:
        probes += (container.lifecycle.post_start, container.lifecycle.pre_stop)
    for probe in probes:
        if probe is None:
            continue
        for target in (probe.http_get, probe.tcp_socket, probe.grpc):
            if target is None or target.host:
                continue
            port = target.port if isinstance(target.port, int) else names.get(target.port, 0)
            if 0 < port < 65536:
                yield port, target is probe.tcp_socket
