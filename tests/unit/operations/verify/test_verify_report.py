"""The report of `verify`: its text as the manual shows it, and the JUnit elements that CI systems read."""

from __future__ import annotations

from xml.etree import ElementTree

from ovnbridge.operations.verify import report

HOST = report.Host("n1", "6.1", "Debian", "amd64", "containerd", "v1.34.0", "eth0: ice", ("offload", "untracked"))


def failed(name, cause="a firewall"):
    return report.Test("pods", name, "failed", "no answer", cause, f"remove {cause}")


def of(*tests):
    passed = all(test.result != "failed" for test in tests)
    return report.Report(passed, "1.2.3", "image:1", 31.64, 5, [HOST], list(tests))


def test_each_cause_is_printed_once_after_three_of_its_tests():
    others = [report.Test("DNS", "d", "passed"), report.Test("DNS", "e", "skipped", "it depends on a")]
    assert list(of(*map(failed, "abcde"), *(failed(name, "a route") for name in "xyz"), *others).lines()) == [
        "FAILED  pods: 0 of 8",
        "ok      DNS: 1 of 2, 1 skipped",
        "",
        *(f"FAILED: {name}: no answer" for name in "abc"),
        "  and 2 more",
        "  cause: a firewall",
        "  remedy: remove a firewall",
        "",
        *(f"FAILED: {name}: no answer" for name in "xyz"),
        "  cause: a route",
        "  remedy: remove a route",
        "",
        "8 failed: 1 tests passed on 1 of 5 nodes, in 32 s",
    ]


def test_junit_has_the_totals_the_nodes_and_each_outcome():
    skipped = [report.Test("egress", name, "skipped", "give a server") for name in "cd"]
    document = of(report.Test("DNS", "a", "passed"), failed("b", "<a>\x1b"), *skipped).junit()
    assert document.startswith(b"<?xml ")
    root = ElementTree.fromstring(document)
    (suite,) = root
    assert (root.tag, suite.tag) == ("testsuites", "testsuite")
    assert suite.attrib == {"name": "ovnbridge verify", "time": "31.6", "tests": "4", "failures": "1", "skipped": "2"}
    facts = {one.get("name"): one.get("value") for one in suite.findall("properties/property")}
    assert facts.items() >= {"version": "1.2.3", "n1.drivers": "eth0: ice", "n1.tunnel": "offload,untracked"}.items()
    cases = [
        (case.get("classname"), case.get("name"), *((one.tag, one.get("message")) for one in case))
        for case in suite.findall("testcase")
    ]
    assert cases == [
        ("DNS", "a"),
        ("pods", "b", ("failure", "no answer")),
        *(("egress", name, ("skipped", "give a server")) for name in "cd"),
    ]
    cause, remedy = suite.findtext("testcase/failure").splitlines()
    assert (cause[:10], remedy[:18]) == ("cause: <a>", "remedy: remove <a>")
