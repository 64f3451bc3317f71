"""Trials as plain values: objects that the model does not know, and a rule that needs no model.

A trial adds its objects to a step's cluster, compares, and removes them again. So a field can be generated without
teaching the model its effect. For example, an empty subnet of a new VPC may have any CIDR: whatever arrived before must
arrive with it, and nothing else.
"""

from __future__ import annotations

import enum
import hashlib
import itertools
from dataclasses import dataclass, field

from ovnbridge.model import resource as kinds
from tests.combinations import addresses
from tests.combinations.manifests import cidrs, joined, keyed, pod_manifest


class Rule(enum.Enum):
    NOTHING_CHANGES = "Packets and statuses must stay as they are."
    OTHERS_UNCHANGED = "Packets and statuses of all other namespaces must stay as they are."
    LAYOUTS_AGREE = "Both layouts of NB must deliver the same packets."


@dataclass(frozen=True)
class Part:
    """Objects that belong together. A reduction leaves out whole parts."""

    label: str
    objects: tuple = field(default=(), hash=False)
    """Pairs of a key and a manifest. An object that exists already is left alone."""
    additions: tuple = field(default=(), hash=False)
    """Pairs of an existing object's key and a merge patch. The patch's lists extend those of the object."""
    valid: bool = True
    """Whether the webhook must admit it, and its pods must start."""
    targets: tuple = ()
    """Further destinations of probes, each as an address, a protocol and a port."""
    forwarders: tuple = ()
    """The keys of its pods that route packets."""


@dataclass(frozen=True)
class Trial:
    subject: str
    rule: Rule
    parts: tuple[Part, ...] = ()
    tenant: str = ""
    """With `OTHERS_UNCHANGED`, the namespace whose packets may change."""


ONLY_LAYOUTS = Trial("the cluster", Rule.LAYOUTS_AGREE)


def mac_address_of(address):
    """Return a placeholder, which a running trial replaces with the entry of a neighbour table."""
    return f"MAC_OF({address})"


class Drawing:
    """What the functions that draw parts share: random numbers, the step's cluster, and unused names and CIDRs."""

    def __init__(self, draw, cluster):
        self.draw = draw
        self.cluster = cluster
        self._numbers = itertools.count(1)
        self._blocks = itertools.count(130)

    def chance(self, probability):
        return self.draw.random() < probability

    def choose(self, candidates):
        return self.draw.choice(list(candidates))

    def sample(self, candidates, count):
        """Return some candidates. A further candidate rarely changes them, so a seed outlasts edits of the product."""
        salt = self.draw.random()
        return sorted(candidates, key=lambda value: hashlib.sha256(f"{salt}{value}".encode()).digest())[:count]

    def number(self):
        return next(self._numbers)

    def name(self, prefix):
        return f"{prefix}-x{self.number()}"

    def block(self):
        return addresses.overlay_block(next(self._blocks))

    def subnet(self, name, block=None, families=addresses.BOTH_FAMILIES, **spec):
        return keyed(kinds.SUBNET, name, {"cidrBlock": joined(cidrs(block or self.block(), families)), **spec})

    def pod(self, name, namespace, annotations=None, labels=None):
        return pod_manifest(name, namespace, self.choose(addresses.NODES), annotations or {}, labels)
