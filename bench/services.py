"""Measures the CPU time to compile Services, in the controller and on a node without kube-proxy.

It runs in this process, without servers: a full compile, then one endpoint change in a Service with ten endpoints and
in one with 5,000. The backend pods have IP objects, so Services find their VPC as in a live cluster.
"""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any

from bench.report import Measurement
from bench.settings import Settings
from ovnbridge.compile.options import Options
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.feature import Features
from ovnbridge.engine.world import World
from ovnbridge.features import FEATURES
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import EndpointSlice, Service
from ovnbridge.node.compile import WITHOUT_KUBE_PROXY
from ovnbridge.node.compile.options import OPTIONS, NodeOptions

ENDPOINTS = 10
LARGE = 5000
SLICE = 100
COMPILE_SECONDS = 5.0


async def run(settings: Settings, directory: Path) -> list[Measurement]:
    """Measure 5,000 Services with 10 endpoints each (500 at small scale), and one with 5,000."""
    count = 500 if settings.small else 5000
    measurements: list[Measurement] = []
    for place, features in (("controller", FEATURES), ("node", WITHOUT_KUBE_PROXY)):
        engine = _engine(features, count)
        compiled = _settled(engine) / 1000
        touched = engine.desired.take_touched()
        measurements += [
            Measurement(name=f"services_{place}_compile_cpu", value=round(compiled, 2), unit="s", most=COMPILE_SECONDS),
            Measurement(name=f"services_{place}_entries", value=_entries(touched), unit="entries"),
        ]
        for name, service, size in (("small", 1, ENDPOINTS), ("large", count, LARGE)):
            _put_slice(engine, service, 0, min(size, SLICE), gone=1)
            measurements.append(
                Measurement(name=f"services_{place}_{name}_change_cpu", value=_settled(engine), unit="ms")
            )
            changed = _entries(engine.desired.take_touched())
            measurements.append(Measurement(name=f"services_{place}_{name}_change_entries", value=changed, most=1))
    return measurements


def _entries(touched: Any) -> int:
    """Return the number of entries and rows that would be compared."""
    return sum(1 if members is None else len(members) for members in touched.rows.values())


def _engine(features: Features, count: int) -> Engine:
    engine = Engine(World(features.indexes), features.units)
    _put(engine, Vpc, {"name": "ovn-cluster"})
    _put(engine, Subnet, {"name": "ovn-default"}, spec={"cidrBlock": "10.16.0.0/14", "vpc": "ovn-cluster"})
    for number in range(count + 1):
        address = f"10.{96 + (number >> 16)}.{number >> 8 & 255}.{number & 255}"
        ports = [{"name": "http", "port": 80, "protocol": "TCP"}]
        spec = {"clusterIP": address, "clusterIPs": [address], "ports": ports}
        _put(engine, Service, {"name": f"s{number}", "namespace": "app"}, spec=spec)
        size = LARGE if number == count else ENDPOINTS
        for part in range(0, size, SLICE):
            _put_slice(engine, number, part, min(size - part, SLICE))
        if features is FEATURES:  # the first endpoint determines the Service's VPC
            lease = {"subnet": "ovn-default", "v4IpAddress": _address(number, 0), "macAddress": "02:00:00:00:00:01"}
            _put(engine, IP, {"name": f"p{number}-0.app"}, spec=lease)
    engine.world.put("Options", "", Options())
    engine.world.put(OPTIONS, "", NodeOptions(node_name="n1"))
    return engine


def _address(service: int, endpoint: int) -> str:
    number = service * ENDPOINTS + endpoint
    return f"10.{16 + (number >> 16)}.{number >> 8 & 255}.{number & 255}"


def _put_slice(engine: Engine, service: int, start: int, size: int, gone: int = 0) -> None:
    """Add a slice with the endpoints from `start` on. The last `gone` of them are not ready."""
    endpoints = [
        {
            "addresses": [_address(service, start + number)],
            "conditions": {"ready": number < size - gone, "serving": number < size - gone},
            "nodeName": f"n{number}",
            "targetRef": {"kind": "Pod", "namespace": "app", "name": f"p{service}-{start + number}"},
        }
        for number in range(size)
    ]
    meta = {"name": f"s{service}-{start}", "namespace": "app", "labels": {"kubernetes.io/service-name": f"s{service}"}}
    ports = [{"name": "http", "port": 8080, "protocol": "TCP"}]
    _put(engine, EndpointSlice, meta, addressType="IPv4", endpoints=endpoints, ports=ports)


def _put(engine: Engine, of: type[Any], meta: dict[str, Any], **fields: Any) -> None:
    value = convert({"metadata": meta, **fields}, of)
    engine.world.put(of.__name__, value.metadata.key, value)


def _settled(engine: Engine) -> float:
    """Settle the engine, and return the CPU milliseconds."""
    began = time.process_time()
    while engine.settle(1000):
        pass
    return round(1000 * (time.process_time() - began), 2)
