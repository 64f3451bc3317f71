"""Reports the settings of `model/unsupported.py` on the objects that have them: a Warning event and a condition."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any, Final

from ovnbridge.compile import ecmp, ovn_defects, source_routes
from ovnbridge.compile.deployment import is_owned
from ovnbridge.compile.options import TOPOLOGY_OFF, options
from ovnbridge.compile.subnets.foreign import is_external
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Event, Item, presentable
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Deployment
from ovnbridge.model.unsupported import CONDITION, NUMEROUS, REASON, SETTINGS, Setting

_KINDS: Final = dict.fromkeys(setting.kind for setting in SETTINGS)
BY_KIND: Final = {kind: [setting for setting in SETTINGS if setting.kind == kind] for kind in _KINDS}


class _Context:
    """Implements `model.unsupported.Context` with a Reader."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader

    def is_default_vpc(self, name: str) -> bool:
        return name == options(self._reader).cluster_router

    def lacks_bfd(self, vpc: str) -> bool:
        return not self.is_default_vpc(vpc) and self._reader.query(_lacks_bfd, vpc)

    def is_external_vpc(self, name: str) -> bool:
        return self._reader.query(is_external, name)

    def has_load_balancers(self, subnet: str) -> bool:
        view = self._reader.query(subnet_view, subnet)
        return view is not None and view.is_ovn and view.enable_lb and options(self._reader).enable_lb

    def has_unhashed_routes(self, vpc: Vpc) -> bool:
        next_hops: dict[tuple[str, bool, str], set[str]] = {}
        for route in vpc.spec.static_routes:
            prefix = (route.route_table, route.policy == "policySrc", route.cidr)
            next_hops.setdefault(prefix, set()).add(route.next_hop_ip)
        several = any(len(hops) > 1 for hops in next_hops.values())
        return several and not ecmp.routes_can_hash(self._reader)

    def hides_destinations(self, vpc: Vpc) -> bool:
        return source_routes.hides_destinations(self._reader, vpc)

    def lacks_evpn(self) -> bool:
        return ovn_defects.lacks_evpn(self._reader)

    def runs_kube_ovn_pods(self, gateway: Any) -> bool:
        meta = gateway.metadata
        deployment = self._reader.get(Deployment, f"{meta.namespace}/{gateway.spec.prefix}{meta.name}")
        if deployment is None or is_owned(deployment.metadata):
            return False
        return any(owner.uid == meta.uid for owner in deployment.metadata.owner_references or ())

    def image(self) -> str:
        return options(self._reader).image

    def ignores_local_policy(self) -> bool:
        return options(self._reader).service_topology == TOPOLOGY_OFF


@memoised
def _lacks_bfd(reader: Reader, name: str) -> bool:
    vpc = reader.get(Vpc, name)
    return vpc is not None and not vpc.spec.enable_bfd


def settings_of(reader: Reader, kind: str, value: Any) -> list[Setting]:
    """Return the entries that apply to an object, advisory ones included."""
    context = _Context(reader)
    return [setting for setting in BY_KIND.get(kind, ()) if setting.applies(value, context)]


def _messages(reader: Reader, kind: str, value: Any) -> list[str]:
    return [setting.message for setting in settings_of(reader, kind, value) if not setting.advisory]


def with_condition(reader: Reader, value: Any, conditions: Iterable[Condition]) -> tuple[Condition, ...]:
    """Return `conditions` with the condition `Supported` if an entry applies to the object, and without it if none."""
    others = tuple(condition for condition in conditions if condition.type != CONDITION)
    message = presentable(" ".join(_messages(reader, type(value).__name__, value)))
    if not message:
        return others
    return (*others, Condition(type=CONDITION, status="False", reason=REASON, message=message))


def _report(kind: str, reader: Reader, key: str) -> Iterator[Item]:
    value = reader.get(kind, key)
    if value is None:
        return
    for message in _messages(reader, kind, value):
        yield Event(kind, key, "Warning", REASON, message)


def _indexed(kind: str, value: Any) -> tuple[str, ...]:
    return ("",) if any(setting.applies(value, None) for setting in BY_KIND[kind]) else ()


def _any_indexed(kind: str) -> Callable[[Reader], bool]:
    return lambda reader: reader.any(f"unsupported-{kind}", "")


FEATURE = Feature(
    name="unsupported",
    units=tuple(
        Unit(
            f"unsupported-{kind.lower()}",
            kind,
            partial(_report, kind),
            _any_indexed(kind) if kind in NUMEROUS else None,
        )
        for kind, settings in BY_KIND.items()
        if not all(setting.advisory for setting in settings)
    ),
    indexes=tuple(Index(f"unsupported-{kind}", kind, partial(_indexed, kind)) for kind in BY_KIND if kind in NUMEROUS),
)
