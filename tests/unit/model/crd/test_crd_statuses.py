"""Every status field of the implemented kinds is written, or has a stated reason why not.

The fields come from the types. Expected values are derived from Kube-OVN's behaviour, never from our output.
"""

from __future__ import annotations

import hashlib
from typing import Any, NamedTuple

import msgspec
import pytest

from tests.support.cluster import Cluster, Json, ip, merged, underlay, vpc
from tests.support.fields import (
    BASE,
    BFD,
    BUILT,
    CENTRAL,
    DUAL,
    EXTERNAL,
    NAT,
    NAT_RULE,
    PEER,
    POD,
    POOL,
    S1,
    S2,
    U2O,
    V1,
    VIP,
    field,
    made,
    part,
)


class StatusCase(NamedTuple):
    """The expected status of the last of these objects."""

    objects: tuple[Json, ...]
    expected: Any


PEERED = (
    vpc("v2", vpcPeerings=[{"remoteVpc": "v1", "localConnectIP": "169.254.0.2/30"}]),
    made(V1, vpcPeerings=[PEER]),
)
OUTSIDE = (*EXTERNAL, made(V1, enableExternal=True, enableBfd=True))
USED = (POD, merged(ip("app/p", "s2", "10.18.0.7", "fd18::7"), {}), DUAL)
_RULE_ID = hashlib.sha256(
    b's20{"match":{"srcIPs":"10.18.0.4","dstIPs":"192.0.2.0/24"},"action":"forward"}'
).hexdigest()[:12]
POOLED = (
    DUAL,
    merged(POD, {"metadata": {"annotations": {"ovn.kubernetes.io/ip_pool": "pool"}}}),
    merged(POOL, {"spec": {"ips": ["10.18.0.32..10.18.0.35", "fd18::20..fd18::23"]}}),
)
FULL_VIP = (
    DUAL,
    merged(
        VIP,
        {
            "spec": {
                "type": "kube_host_vm_vip",
                "v4ip": "10.18.0.50",
                "selector": ["a:b"],
                "macAddress": "00:00:00:00:00:09",
            }
        },
    ),
)
# fd18::/64 has more than a JSON number is sure to hold (RFC 8259, section 6); kubectl would print 1.8e+19.
_MANY_V6 = 2**53 - 1

STATUS: dict[str, dict[str, StatusCase]] = {
    "Vpc": {
        "standby": StatusCase((V1,), True),
        "default": StatusCase((vpc("ovn-cluster"),), True),
        "defaultLogicalSwitch": StatusCase((made(S1, default=True), V1), "s1"),
        "router": StatusCase((V1,), "v1"),
        **{
            f"{protocol}{session and 'Session'}LoadBalancer": StatusCase((V1,), f"vpc-v1-{protocol}{session}-load")
            for protocol in ("tcp", "udp", "sctp")
            for session in ("", "-sess")
        },
        "subnets": StatusCase((S1, V1), ["s1"]),
        "vpcPeerings": StatusCase(PEERED, ["v2"]),
        "enableExternal": StatusCase(OUTSIDE, True),
        "extraExternalSubnets": StatusCase(
            (*EXTERNAL, made(V1, enableExternal=True, extraExternalSubnets=["e2"])), ["e2"]
        ),
        "enableBfd": StatusCase(OUTSIDE, True),
        "bfdPort": StatusCase(
            (made(V1, bfdPort=BFD),), {"ip": "10.255.255.255", "name": "bfd@v1", "nodes": ["n-1", "n-2"]}
        ),
    },
    "Subnet": {
        "v4availableIPs": StatusCase(USED, 252),
        "v4availableIPrange": StatusCase(USED, "10.18.0.2-10.18.0.6,10.18.0.8-10.18.0.254"),
        "v4usingIPs": StatusCase(USED, 1),
        "v4usingIPrange": StatusCase(USED, "10.18.0.7"),
        "v6availableIPs": StatusCase(USED, _MANY_V6),
        "v6availableIPrange": StatusCase(USED, "fd18::2-fd18::6,fd18::8-fd18::ffff:ffff:ffff:fffe"),
        "v6usingIPs": StatusCase(USED, 1),
        "v6usingIPrange": StatusCase(USED, "fd18::7"),
        "activateGateway": StatusCase((CENTRAL,), "n-1"),
        "dhcpV4OptionsUUID": StatusCase((made(DUAL, enableDHCP=True),), lambda c: uuid_of(c, "IPv4")),
        "dhcpV6OptionsUUID": StatusCase((made(DUAL, enableDHCP=True),), lambda c: uuid_of(c, "IPv6")),
        "u2oInterconnectionIP": StatusCase((U2O,), "10.18.0.2"),
        "u2oInterconnectionMAC": StatusCase(
            (U2O,), field("IP", "u2o-interconnection.ovn-cluster.s2", "spec.macAddress")
        ),
        "u2oInterconnectionVPC": StatusCase((U2O,), "ovn-cluster"),
        "natOutgoingPolicyRules": StatusCase((NAT,), [{**NAT_RULE, "ruleID": _RULE_ID}]),
        "mcastQuerierIP": StatusCase((made(S2, enableMulticastSnoop=True),), "10.18.0.2"),
        "mcastQuerierMAC": StatusCase(
            (made(S2, enableMulticastSnoop=True),), field("IP", "mcast-querier.s2", "spec.macAddress")
        ),
        "conditions": StatusCase((S2,), {("Validated", "True"), ("Ready", "True"), ("Error", "Unknown")}),
    },
    "IPPool": {
        "v4AvailableIPs": StatusCase(POOLED, 3),
        "v4AvailableIPRange": StatusCase(POOLED, "10.18.0.33-10.18.0.35"),
        "v4UsingIPs": StatusCase(POOLED, 1),
        "v4UsingIPRange": StatusCase(POOLED, "10.18.0.32"),
        "v6AvailableIPs": StatusCase(POOLED, 3),
        "v6AvailableIPRange": StatusCase(POOLED, "fd18::21-fd18::23"),
        "v6UsingIPs": StatusCase(POOLED, 1),
        "v6UsingIPRange": StatusCase(POOLED, "fd18::20"),
        "conditions": StatusCase(POOLED, {("Ready", "True")}),
    },
    "Vip": {
        "type": StatusCase(FULL_VIP, "kube_host_vm_vip"),
        "v4ip": StatusCase(FULL_VIP, "10.18.0.50"),
        "v6ip": StatusCase(FULL_VIP, "fd18::2"),
        "mac": StatusCase(FULL_VIP, "00:00:00:00:00:09"),
        "selector": StatusCase(FULL_VIP, ["a:b"]),
        "conditions": StatusCase((merged(VIP, {"spec": {"subnet": "gone"}}),), {("Ready", "False")}),
    },
    "Vlan": {
        "subnets": StatusCase((made(S2, vlan="v10"), underlay("v10", 10)[1]), ["s2"]),
        "conflict": StatusCase((merged(underlay("a10", 10)[1], {}), underlay("v10", 10)[1]), True),
    },
    "ProviderNetwork": {
        "vlans": StatusCase((underlay("v10", 10)[0],), ["v10"]),
    },
}
STATUS_CASES = [
    pytest.param(kind, path, said, id=f"{kind}.{path}") for kind, rows in STATUS.items() for path, said in rows.items()
]


def uuid_of(cluster: Cluster, protocol: str) -> str:
    """UUID of the subnet's DHCP options in the database."""
    (found,) = [
        uuid
        for uuid, row in cluster.database.rows["DHCP_Options"].items()
        if row["external_ids"].get("protocol") == protocol
    ]
    return str(found)


@pytest.mark.exhaustive
@pytest.mark.parametrize(("kind", "path", "text"), STATUS_CASES)
def test_status(kind: str, path: str, text: StatusCase) -> None:
    cluster = Cluster().apply(*BASE, *text.objects)
    cluster.run()
    value = field(kind, text.objects[-1]["metadata"]["name"], f"status.{path}")(cluster)
    if path == "conditions":
        value = {(condition["type"], condition["status"]) for condition in value}
    assert value == (text.expected(cluster) if callable(text.expected) else text.expected)


ELSEWHERE: dict[str, str] = {
    "Vpc.conditions": "Kube-OVN writes none; what is wrong is an event",
    "Vlan.conditions": "Kube-OVN writes none; what is wrong is an event",
    **{
        f"ProviderNetwork.{name}": "what the nodes say of their bridges"
        for name in ("ready", "readyNodes", "notReadyNodes", "conditions")
    },
}


@pytest.mark.parametrize("kind", [kind for kind in BUILT if kind != "IP"])
def test_every_field_is_written_or_has_a_reason(kind: str) -> None:
    reasons = {path.partition(".")[2] for path in ELSEWHERE if path.partition(".")[0] == kind}
    assert not STATUS[kind].keys() & reasons
    fields = [found.encode_name for found in msgspec.structs.fields(part(kind, "status"))]
    assert sorted(fields) == sorted([*STATUS[kind], *reasons])
