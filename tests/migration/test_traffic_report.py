"""The report begins with what was lost, and excuses only the announced direction of the announced object."""

from ovnbridge.operations.migration.differences import announcements
from ovnbridge.operations.migration.traffic_report import report_of

LOCAL = {"kind": "Service", "metadata": {"name": "web", "namespace": "a"}, "spec": {"externalTrafficPolicy": "Local"}}
ANNOUNCED = "pod a/x to node port 30080 of Service a/web on n1: no answer before, open now"
CLOSED_BOTH_TIMES = "pod a/x to Service b/db (10.96.0.9 port 80): no answer before, refused now"
OPENED = [
    "pod a/x to node port 30081 of Service a/web2 on n1: no answer before, open now",
    "pod a/x to pod b/y (fd00::5 port 9): no answer before, refused now",
]
LOST = ["pod z/x to node port 30080 of Service a/web on n1: open before, no answer now"]


def test_each_change_is_in_its_section():
    told = list(announcements({"Service": [LOCAL], "Pod": []}))
    report = report_of([ANNOUNCED, CLOSED_BOTH_TIMES, *OPENED, *LOST], told)
    assert (report.lost, report.opened, len(report.announced)) == (LOST, OPENED, 1)
    assert list(report.lines())[:2] == ["Lost (1):", f"  - {LOST[0]}"]
    undone = report_of([ANNOUNCED, *LOST], [announcement.undone() for announcement in told])
    assert (undone.lost, undone.opened) == ([], [ANNOUNCED])
