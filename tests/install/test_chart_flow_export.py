"""The chart's values for the export of flow records give the agent valid flags, and the permission to get names."""

from __future__ import annotations

import pytest

from ovnbridge.roles.cni import role
from ovnbridge.settings import parse
from tests.support.chart import Chart, needs_helm

pytestmark = needs_helm


@pytest.fixture(scope="module")
def chart(tmp_path_factory):
    return Chart(tmp_path_factory.mktemp("chart"))


def test_each_value_reaches_the_agent(chart):
    export = {"stdout": True, "directory": "/flows", "files": 3, "otlp": "http://[::1]:4318", "traffic": "all"}
    rendered = chart.render({"ovnbridge": {"flowRecords": "all", "flowExport": export}})
    pod = rendered.find("kube-ovn-cni", "DaemonSet")["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    settings, unknown = parse(role.flags, [word for word in container["args"] if "flow" in word], prog="ovnbridge")
    assert (unknown, list(role.problems(settings))) == ([], [])
    given = [getattr(settings, f"flow_export_{name}") for name in ("stdout", "files", "otlp", "traffic")]
    assert given == [True, 3, "http://[::1]:4318", "all"]
    (mount,) = (mount for mount in container["volumeMounts"] if mount["mountPath"] == settings.flow_export_dir)
    assert [volume["hostPath"]["path"] for volume in pod["volumes"] if volume["name"] == mount["name"]] == ["/flows"]
    assert rendered.find("kube-ovn-flow-export", "RoleBinding")["subjects"][0]["name"] == "kube-ovn-cni"


def test_the_variables_of_otlp_name_the_keys_of_the_mounted_secrets(chart):
    export = {"otlp": "https://collector", "otlpCASecret": "100", "otlpClientSecret": "agents"}
    rendered = chart.render({"ovnbridge": {"flowRecords": "all", "flowExport": export}})
    pod = rendered.find("kube-ovn-cni", "DaemonSet")["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    secrets = {volume["name"]: volume["secret"]["secretName"] for volume in pod["volumes"] if "secret" in volume}
    mounted = {mount["mountPath"]: secrets.get(mount["name"]) for mount in container["volumeMounts"]}
    values = {entry["name"].removeprefix("OTEL_EXPORTER_OTLP_"): entry.get("value") for entry in container["env"]}
    files = [values[name].rpartition("/") for name in ("CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY")]
    keys = [(mounted[directory], key) for directory, _, key in files]
    assert keys == [("100", "ca.crt"), ("agents", "tls.crt"), ("agents", "tls.key")]
    assert values["COMPRESSION"] == "gzip"


@pytest.mark.parametrize(
    ("values", "words"),
    [
        ({"flowExport": {"stdout": True}}, "needs flow records"),
        ({"flowRecords": "all", "flowExport": {"traffic": "all"}}, "needs a destination"),
        ({"flowRecords": "all", "flowExport": {"otlp": "collector:4318"}}, "otlp"),
        ({"flowRecords": "all", "flowExport": {"otlp": "http://a", "otlpClientSecret": "a"}}, "need TLS"),
    ],
)
def test_values_without_an_effect_are_rejected(chart, values, words):
    assert words in chart.render({"ovnbridge": values}).error
