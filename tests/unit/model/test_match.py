"""OVN's match language, with OVN as the oracle: `parse` accepts what ovn-trace can read in a logical flow."""

from __future__ import annotations

import json
import random
import subprocess
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

from ovnbridge.compile.policies.subnet_acls import ACLS_FAILED
from ovnbridge.engine.items import Event
from ovnbridge.model import match
from tests.support.cluster import Cluster, Json, subnet, vpc
from tests.support.ovsdb import SB_SCHEMA, Server
from tests.support.trace import needs_ovn, northd_version

_FIELDS = """
    inport outport reg0 reg9 reg10 xreg4 xxreg0 ct_label ct_mark ct_state ct.trk ct.new ct_mark.blocked ct_mark.natted
    eth eth.src eth.dst eth.type eth.bcast eth.mcast vlan.tci vlan.vid vlan.pcp vlan.present ip ip4 ip6 ip.proto ip.dscp
    ip.ttl ip.frag ip.is_frag ip4.src ip4.dst ip4.mcast ip6.src ip6.dst ip6.label ip6.mcast ip5.src arp arp.op arp.spa
    arp.tha rarp rarp.op icmp icmp4 icmp4.type icmp6.code igmp mldv1 nd nd_ns nd.target nd.sll tcp tcp.src tcp.dst
    tcp.flags udp udp.dst sctp sctp.src http flags flags.loopback pkt.mark
"""
_CONSTANTS = """
    0 1 2 6 01 80 65535 65536 18446744073709551616 0x800 0xff 0x 0x10/0xf0 8/0xff 0x8/8 1/1 1.2.3 010.0.0.1 10.0.0.1 abc
    10.0.0.0/8 10.0.0.1/8 10.0.0.0/33 10.0.0.0/255.0.0.0 10.0.0.0/0xff000000 1.2.3.4:80 10.0.0.1..10.0.0.2 :: fd00::1
    fd00::/64 ::1/128 ::ffff:10.0.0.1 ff:ff 00:00:00:00:00:01 0:0:0:0:0:1 aa:bb:cc:dd:ee:ff/ff:ff:00:00:00:00 {1,2}
    {10.0.0.1,10.0.0.2} {fd00::/64,::1} {10.0.0.0/8,} {,1} {} {0,1} {"a","b"} {1,"a"} "port" "a\\"b" 'x' $set {$set,1}
"""
FIELDS, CONSTANTS = _FIELDS.split(), _CONSTANTS.split()
RELATIONS = ("==", "==", "==", "==", "!=", "!=", "<", "<=", ">", ">=", "=", "")
DAMAGE = (
    "",
    "(",
    ")",
    "!",
    "&",
    "|",
    "/",
    "/*x*/",
    "//",
    '"',
    "$",
    "@",
    ".",
    ",",
    "{",
    "}",
    "[",
    "]",
    " ",
    "0",
    "a",
    ":",
)


def comparison(pick: random.Random) -> str:
    field = pick.choice(FIELDS)
    if pick.random() < 0.1:
        field += pick.choice(("[0]", "[3]", "[0..7]", "[40]", "[5..2]", "[x]", "[]", "[0..15]"))
    relation, constant, form = pick.choice(RELATIONS), pick.choice(CONSTANTS), pick.random()
    if form < 0.25:
        return field
    if form < 0.9:
        return f"{field} {relation} {constant}"
    return f"{constant} {relation} {field}" + (
        f" {pick.choice(RELATIONS)} {pick.choice(CONSTANTS)}" if form > 0.95 else ""
    )


def expression(pick: random.Random, depth: int = 0) -> str:
    text = comparison(pick)
    if depth < 4 and pick.random() < 0.5:
        operands = [expression(pick, depth + 1) for _ in range(pick.randint(2, 3))]
        text = pick.choice((" && ", " || ")).join(operands)
        text = f"({text})" if pick.random() < 0.9 else text
    if pick.random() < 0.15:
        text = f"!({text})" if pick.random() < 0.7 else f"!{text}"
    return text


def damaged(pick: random.Random, text: str) -> str:
    at = pick.randrange(len(text))
    return text[:at] + pick.choice(DAMAGE) + text[at + pick.randint(0, 1) :]


def unreadable(matches: Iterable[str]) -> dict[str, str]:
    """The matches that OVN cannot read, with its reason, each in parentheses as northd puts a user's."""
    with tempfile.TemporaryDirectory(prefix="match-") as directory:
        server = Server.standalone(Path(directory), SB_SCHEMA)
        try:

            def transact(*operations: Json) -> list[Any]:
                request = json.dumps(["OVN_Southbound", *operations])
                done = subprocess.run(
                    ["ovsdb-client", "transact", server.remote, request], capture_output=True, text=True, check=True
                )
                assert "error" not in done.stdout, done.stdout
                return json.loads(done.stdout)  # type: ignore[no-any-return]

            def insert(table: str, **row: Any) -> Json:
                return {"op": "insert", "table": table, "row": row}

            datapath = transact(insert("Datapath_Binding", tunnel_key=1, external_ids=["map", [["name", "s"]]]))[0][
                "uuid"
            ]
            transact(
                insert("Port_Binding", logical_port="p", datapath=datapath, tunnel_key=1),
                insert("Address_Set", name="set", addresses="10.0.0.1"),
            )
            flows = [
                insert("Logical_Flow", logical_datapath=datapath, pipeline="ingress", table_id=0, priority=n % 65536)
                for n, _ in enumerate(matches)
            ]
            for flow, text in zip(flows, matches):
                flow["row"] |= {"match": f"({text})", "actions": "drop;"}
            for start in range(0, len(flows), 200):
                transact(*flows[start : start + 200])
            packet = 'inport == "p" && eth.src == 00:00:00:00:00:01'
            command = ["ovn-trace", f"--db={server.remote}", "-vconsole:warn", "s", packet]
            reported = subprocess.run(command, capture_output=True, text=True, check=True).stderr
        finally:
            server.kill()
    found = {}
    for line in reported.splitlines():
        text, failed, reason = line.partition("|WARN|")[2].partition("): parsing expression failed ")
        if failed:
            found[text[1:]] = reason
    return found


@needs_ovn
@pytest.mark.parametrize(
    "seed",
    [pytest.param(1, marks=pytest.mark.oldest_ovn), *(pytest.param(s, marks=pytest.mark.slow) for s in range(2, 12))],
)
def test_ovn_agrees_with_the_parser(seed: int) -> None:
    pick = random.Random(seed)
    matches = [comparison(pick) for _ in range(1500)] + [expression(pick) for _ in range(1000)]
    matches += [damaged(pick, text) for text in pick.choices(matches, k=1000)]
    matches = list(dict.fromkeys(matches))
    theirs = unreadable(matches)
    if len(theirs) < 100 and northd_version() > (23, 3):
        pytest.skip("this ovn-trace limits the rate of its warnings")
    # Undefined names are not syntax errors.
    missing = {text for text, reason in theirs.items() if "set name" in reason or "port group name" in reason}
    actual = {text: match.problem(text) for text in matches}
    wrong = [(t, actual[t], theirs.get(t)) for t in matches if t not in missing and bool(actual[t]) != (t in theirs)]
    assert wrong == []
    assert len(matches) - len(theirs) > 200, "much of it is right"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("ip4.dst = 192.0.2.32/28", "'=' is not possible, at character 9"),
        ("ip4.src == 10.0.0.0/8 && tcp || udp", "&& and || need parentheses when used together, at character 30"),
        ("ip.proto != 6", "OVN cannot test that ip.proto is not some value, at character 1"),
        ("ip4 && !tcp", "OVN cannot test that a packet is not tcp, at character 9"),
        ("ip4.src == 10.0.0.300", "'10.0.0.300' is neither a number nor an address, at character 12"),
        ("ipv4.src == 10.0.0.1", "'ipv4.src' is no field that OVN knows, at character 1"),
        # OVN 23.03 has this field, and 25.03 and 26.03 do not.
        ("ct_label.natted", "'ct_label.natted' is no field that OVN knows, at character 1"),
        ("(ip4", "a closing parenthesis is expected, at character 5"),
        ("ip4) || (ip", "the end is expected, at character 4"),
        ("(" * 200 + "ip4" + ")" * 200, "parentheses are nested too deeply, at character 92"),
        ("1 || " * 20_000 + "1", "the match is longer than 65536 characters, at character 65537"),
    ],
)
def test_the_message_names_the_error_and_its_position(text: str, message: str) -> None:
    assert match.problem(text) == message


def test_the_syntax_tree() -> None:
    found = match.tree('!(1) || (outport == {"a", @g} && 80 <= tcp.dst < 90 && ip4.src != 10.1.2.3/8 && reg0[3])')
    port, number = match.Symbol("tcp.dst"), lambda n: (match.Constant("number", str(n), n),)
    operands = (
        match.Comparison(match.Symbol("outport"), "==", (match.Constant("text", "a"), match.Constant("group", "g"))),
        match.And((match.Comparison(port, ">=", number(80)), match.Comparison(port, "<", number(90)))),
        match.Comparison(match.Symbol("ip4.src"), "!=", (match.Constant("number", "10.1.2.3/8", 10 << 24, 255 << 24),)),
        match.Symbol("reg0", (3, 3)),
    )
    assert found == match.Or((match.Not(True), match.And(operands)))


def test_what_a_match_refers_to() -> None:
    found = match.parse(
        'inport == @web.pods && (ip4.src == $_10net.ip4 || ip4.src == {$b, $b, 1}) && is_chassis_resident("p")'
    )
    assert found == match.Match(("_10net.ip4", "b"), ("web.pods",))


@pytest.mark.parametrize("wrong", ["ip4.dst = 192.0.2.32/28", "ip4.dst == 192.0.2.32/28 // all"])
def test_rules_that_ovn_cannot_parse_are_rejected(wrong: str) -> None:
    """A rule that was to drop would let everything pass; what was there before it stays."""
    right: Json = {"direction": "to-lport", "priority": 2000, "match": "ip4.dst == 192.0.2.32/28", "action": "drop"}
    route = {"priority": 10, "match": "ip4.src == 192.0.2.0/24", "action": "drop"}
    cluster = Cluster().apply(vpc("v", policyRoutes=[route]), subnet("wall", cidrBlock="192.0.2.32/28", acls=[right]))
    cluster.run()
    before = cluster.memory.snapshot()
    cluster.apply(vpc("v", policyRoutes=[route | {"match": wrong}]))
    cluster.apply(subnet("wall", cidrBlock="192.0.2.32/28", acls=[right | {"match": wrong}])).run()
    assert cluster.memory.snapshot() == before
    reported = {
        item.reason: item.message
        for kind, name in (("Subnet", "wall"), ("Vpc", "v"))
        for item in cluster.engine.desired.items(kind, name)
        if isinstance(item, Event) and item.type == "Warning"
    }
    assert len(reported) == 2
    assert "match in acls[0]: " in reported[ACLS_FAILED]
    assert all("at character" in message for message in reported.values())
