"""Draws a dense scenario: two steps with many features at once, and then every kind of trial."""

from __future__ import annotations

import random
from dataclasses import replace

from tests.combinations import bystanders, collisions, settings, tenant, tenant_networks
from tests.combinations.generator import DRAWN_FEATURES, Feature, Generator, with_access
from tests.combinations.model import DEFAULT_VPC, Attachment, Peering, Pod, PolicyRule, Subnet, Vpc
from tests.combinations.trials import Drawing

_COMMON = (Feature.OVN_NAT, Feature.UNDERLAY, Feature.PEERING, Feature.NETWORK_POLICIES, Feature.SERVICES)
_MTUS = (None, None, 1300, 1360)


def features_of(seed):
    """Return most of the common features, and a few others."""
    draw = random.Random(f"dense features {seed}")
    drawn = tuple(feature for feature in DRAWN_FEATURES if draw.random() < (0.8 if feature in _COMMON else 0.15))
    return with_access(seed, drawn or _COMMON)


def generate(seed, features=()):
    return _DenseGenerator(f"dense {seed}", features or features_of(seed)).scenario()


class _DenseGenerator(Generator):
    """It also draws MTUs, Vips, peerings with the default VPC, and VPCs that have an external port and no rule."""

    def scenario(self):
        self._add_subnet(DEFAULT_VPC)
        self._add_vpc()
        for feature in (*self._features, *self._features):
            self._attempt(self._additions[feature])
        first = self._finish_step()
        for action in (self._change, self._change, self._additions[self._choose(self._features)]):
            self._attempt(action)
        return first, self._finish_step(trials=self._trials())

    def _trials(self):
        drawing = Drawing(self._draw, self._cluster)
        return (
            tenant.trial(drawing),
            *collisions.trials(drawing),
            bystanders.trial(drawing),
            settings.trial(drawing),
            tenant_networks.trial(drawing),
        )

    def _put(self, item):
        if item.name not in self._cluster:
            match item:
                case Subnet(underlay=False):
                    item = replace(item, mtu=self._choose(_MTUS))
                case Pod(machine=False, annotated=False):
                    item = replace(item, from_vip=self._chance(0.3))
        return super()._put(item)

    def _add_peering(self):
        if self._chance(0.5):
            return super()._add_peering()
        name, number = self._name("peering")
        return self._put(Peering(name, (DEFAULT_VPC, self._choose(self._cluster.all(Vpc)).name), number))

    def _add_rules(self, holder):
        if not isinstance(holder, Attachment) or self._chance(0.7):
            super()._add_rules(holder)

    def _policy_rules(self):
        every_pod = (PolicyRule(),) if self._chance(0.6) else ()
        return (*every_pod, *super()._policy_rules())
