"""The result of `verify`, as text, JSON and JUnit. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final, Literal
from xml.etree import ElementTree

import msgspec

from ovnbridge.model.text import printable
from ovnbridge.operations.verify.checks import GROUPS

_SHOWN_TESTS: Final = 3


class Test(msgspec.Struct, omit_defaults=True):
    """One check. `detail` says what happened, or why it was skipped. A failure has a `cause` and a `remedy`."""

    group: str
    name: str
    result: Literal["passed", "failed", "skipped"]
    detail: str = ""
    cause: str = ""
    remedy: str = ""


class Host(msgspec.Struct, frozen=True):
    """A tested node. `drivers` names its physical NICs, and `tunnel` the settings that its agent has turned on."""

    name: str
    kernel: str
    system: str
    architecture: str
    runtime: str
    kubelet: str
    drivers: str
    tunnel: tuple[str, ...]


class Report(msgspec.Struct, rename="camel"):
    """`nodes` are the tested ones, of `all_nodes`."""

    passed: bool
    version: str
    image: str
    seconds: float
    all_nodes: int
    nodes: list[Host]
    tests: list[Test]

    def lines(self) -> Iterator[str]:
        """Yield a line for each group, each cause once, and the verdict."""
        for group in GROUPS:
            if tests := [test for test in self.tests if test.group == group]:
                yield _summary(group, tests)
        by_cause: dict[tuple[str, str], list[Test]] = {}
        for test in self.tests:
            if test.result == "failed":
                by_cause.setdefault((test.cause, test.remedy), []).append(test)
        for (cause, remedy), tests in by_cause.items():
            yield ""
            yield from (f"FAILED: {test.name}: {test.detail}" for test in tests[:_SHOWN_TESTS])
            if len(tests) > _SHOWN_TESTS:
                yield f"  and {len(tests) - _SHOWN_TESTS} more"
            yield from (f"  cause: {cause}", f"  remedy: {remedy}")
        counts = Counter(test.result for test in self.tests)
        verdict = "the network works" if self.passed else f"{counts['failed']} failed"
        where = f"{len(self.nodes)} of {self.all_nodes} nodes"
        yield from ("", f"{verdict}: {counts['passed']} tests passed on {where}, in {self.seconds:.0f} s")

    def junit(self) -> bytes:
        """Return a test suite, with the nodes as its properties."""
        counts = Counter(test.result for test in self.tests)
        totals = {"tests": len(self.tests), "failures": counts["failed"], "skipped": counts["skipped"]}
        root = ElementTree.Element("testsuites")
        suite = _child(root, "testsuite", name="ovnbridge verify", time=f"{self.seconds:.1f}", **totals)
        properties = _child(suite, "properties")
        facts = {"version": self.version, "image": self.image}
        for host in self.nodes:
            fields = msgspec.structs.asdict(host) | {"tunnel": ",".join(host.tunnel)}
            facts |= {f"{host.name}.{name}": value for name, value in fields.items() if name != "name"}
        for name, value in facts.items():
            _child(properties, "property", name=name, value=value)
        for test in self.tests:
            case = _child(suite, "testcase", classname=test.group, name=test.name)
            if test.result != "passed":
                outcome = _child(case, "failure" if test.result == "failed" else "skipped", message=test.detail)
                outcome.text = test.cause and f"cause: {printable(test.cause)}\nremedy: {printable(test.remedy)}"
        ElementTree.indent(root)
        return bytes(ElementTree.tostring(root, encoding="utf-8", xml_declaration=True))


def _child(parent: ElementTree.Element, tag: str, /, **attributes: object) -> ElementTree.Element:
    return ElementTree.SubElement(parent, tag, {name: printable(str(value)) for name, value in attributes.items()})


def _summary(group: str, tests: list[Test]) -> str:
    counts = Counter(test.result for test in tests)
    if counts["skipped"] == len(tests):
        return f"skipped {group}: {tests[0].detail}"
    skipped = f", {counts['skipped']} skipped" if counts["skipped"] else ""
    return f"{'FAILED' if counts['failed'] else 'ok':<7} {group}: {counts['passed']} of {len(tests)}{skipped}"
