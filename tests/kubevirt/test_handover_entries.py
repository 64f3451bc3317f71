"""Which entries of the source replace which of the target. The lines have the format of `ovs-dpctl dump-conntrack`."""

import pytest

from ovnbridge.node.handover.entries import missing, open_lines, parsed

GUEST, SERVICE, POD, OTHER_POD = ("10.16.0.5", 40000), ("10.96.0.9", 80), ("10.16.0.7", 8080), ("10.16.0.8", 8080)


def line(client, asked, answering=None, state="ESTABLISHED"):
    def ends(source, destination):
        return f"(src={source[0]},dst={destination[0]},sport={source[1]},dport={destination[1]})"

    return f"tcp,orig={ends(client, asked)},reply={ends(answering or asked, client)},zone=7,protoinfo=(state={state})"


@pytest.mark.parametrize(
    ("source", "target", "expected"),
    [
        (line(GUEST, SERVICE, POD), "", "add"),
        (line(POD, GUEST), "", "add"),
        (line(GUEST, SERVICE, POD), line(GUEST, SERVICE, POD), None),
        (line(GUEST, SERVICE, POD), line(POD, GUEST), "reverse"),
        (line(GUEST, POD), line(POD, GUEST), "reverse"),
        (line(GUEST, SERVICE, POD), line(GUEST, SERVICE, OTHER_POD), "replace"),
        (line(POD, GUEST), line(POD, GUEST, state="SYN_SENT"), "replace"),
        # The guest runs on the target, and the source sees only copies.
        (line(POD, GUEST), line(GUEST, SERVICE, POD), None),
        (line(POD, GUEST), line(GUEST, POD), None),
        (line(GUEST, POD), line(GUEST, POD, state="TIME_WAIT"), None),
        (line(GUEST, POD, state="TIME_WAIT"), "", None),
    ],
)
def test_only_a_connection_of_the_guest_replaces_a_different_entry(source, target, expected):
    steps = {(False, False): "add", (False, True): "reverse", (True, False): "replace"}
    entry = next(missing(parsed(open_lines(source)), parsed([target]), [GUEST[0]]), None)
    assert (entry and steps[bool(entry.wrong), entry.is_reversed]) == expected


@pytest.mark.parametrize(
    "backend", [("10.16.0.7),output:1", 80), ("10.16.0", 80), ("fd00::7", 80), ("10.0.0.1", 65536)]
)
def test_an_invalid_line_reaches_no_action(backend):
    assert list(parsed([line(GUEST, SERVICE, backend)])) == []
