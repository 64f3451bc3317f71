"""A connection ends when no rule would translate it in the same way. The lines are in the format of `conntrack -L`."""

from __future__ import annotations

import pytest

from ovnbridge.gateway.nat.connections import stale
from ovnbridge.model.nat_gateway import Translation

EIP, POD, CLIENT = "198.51.100.7", "10.0.1.5", "203.0.113.9"
FLOATING = Translation("fip", EIP, POD)


def line(original, reply):
    tuples = " ".join("src={} dst={} sport={} dport={}".format(*one) for one in (original, reply))
    return f"tcp      6 431999 ESTABLISHED {tuples} [ASSURED] mark=0 use=1"


SAME_PORT = line((CLIENT, EIP, 40000, 80), (POD, CLIENT, 80, 40000))
OTHER_PORT = line((CLIENT, EIP, 40000, 80), (POD, CLIENT, 8080, 40000))
OUTBOUND = line((POD, CLIENT, 40000, 443), (CLIENT, EIP, 443, 40000))
UNTRANSLATED = line((POD, CLIENT, 40000, 443), (CLIENT, POD, 443, 40000))


@pytest.mark.parametrize(
    ("entry", "rule", "stays"),
    [
        (SAME_PORT, FLOATING, True),
        (SAME_PORT, Translation("fip", EIP, "10.0.1.6"), False),
        (SAME_PORT, Translation("dnat", EIP, POD, "tcp", 80, 80), True),
        (OTHER_PORT, FLOATING, False),
        (OTHER_PORT, Translation("dnat", EIP, POD, "tcp", 80, 8080), True),
        (OTHER_PORT, Translation("dnat", EIP, POD, "udp", 80, 8080), False),
        (OTHER_PORT, Translation("dnat", EIP, POD, "tcp", 80, 8081), False),
        (OUTBOUND, FLOATING, True),
        (OUTBOUND, Translation("snat", EIP, "10.0.1.0/24"), True),
        (OUTBOUND, Translation("snat", EIP, "10.0.2.0/24"), False),
        (OUTBOUND, Translation("snat", "198.51.100.8", "10.0.1.0/24"), False),
        (OUTBOUND, Translation("dnat", EIP, POD, "tcp", 80, 80), False),
        (UNTRANSLATED, FLOATING, True),
    ],
)
def test_a_connection_stays_only_if_a_rule_explains_it(entry, rule, stays):
    assert (list(stale(entry, (rule,))) == []) == stays
