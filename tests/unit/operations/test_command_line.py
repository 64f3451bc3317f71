"""Every command of `ovnbridge` and of `kubectl ko`: its help, its typing errors, and the cluster that it talks to."""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import subprocess
from importlib.metadata import entry_points
from pathlib import Path

import pytest
import yaml
from ovnbridge_lab.api import ApiServer

from ovnbridge import cli, usage
from ovnbridge.summaries import EXAMPLES, WITH_VERDICT

ROOT = Path(__file__).parents[3]
PLUGIN = ROOT / "kubectl-ko" / "kubectl-ko"
PARSER = cli._parser(entry_points(), "help")
LEAVES = [words for words, parser in usage.all_commands(PARSER) if words and not usage.subcommands(parser)]
ON_THIS_HOST = ("lab", "ovn", "help", "completion")


def example_of(words):
    return next(text for text in EXAMPLES if text.split()[: len(words)] == words).split()


def status_of(*arguments):
    try:
        return cli.main(arguments)
    except SystemExit as end:
        return end.code


@pytest.fixture
async def clusters(tmp_path, monkeypatch):
    """Two empty API servers, by the names of their contexts. The first is the current one."""
    servers = {"production": ApiServer(), "staging": ApiServer()}
    config = {"clusters": [], "users": [], "contexts": [], "current-context": "production"}
    for name, server in servers.items():
        await server.start()
        own = server.kubeconfig()
        config["clusters"].append(own["clusters"][0] | {"name": name})
        config["users"].append(own["users"][0] | {"name": name})
        config["contexts"].append({"name": name, "context": {"cluster": name, "user": name}})
        server.requests.clear()
    (tmp_path / "config").write_text(yaml.safe_dump(config))
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "config"))
    monkeypatch.setenv("OVN_NB_ADDR", "unix:/of/production")
    monkeypatch.chdir(tmp_path)
    yield servers
    for server in servers.values():
        await server.stop()


async def test_help_and_an_unknown_flag_stop_each_command_before_any_request(clusters, capsys):
    for words in LEAVES:
        assert await asyncio.to_thread(status_of, *words, "--help") == 0
        assert f"\n  ovnbridge {' '.join(words)}" in capsys.readouterr().out
        if not hasattr(PARSER.parse_known_args(example_of(words))[0], "command_line"):  # That wraps another command.
            status = await asyncio.to_thread(status_of, *example_of(words), "--bogus")
            output = capsys.readouterr()
            assert (status, output.out, "--bogus" in output.err) == (1 if words[0] in WITH_VERDICT else 2, "", True)
    assert not any(server.requests for server in clusters.values())


@pytest.mark.parametrize("words", [words for words in LEAVES if words[0] not in ON_THIS_HOST], ids=" ".join)
async def test_another_context_leaves_the_current_cluster_alone(clusters, capsys, words):
    """The console would serve until it is stopped, but the CRDs are missing."""
    arguments = [word for word in example_of(words) if word not in ("--context", "staging", "--follow")]
    await asyncio.to_thread(status_of, "--context", "staging", *arguments)
    printed = "".join(capsys.readouterr())
    assert not clusters["production"].requests
    assert clusters["staging"].requests, printed
    assert "/of/production" not in printed
    if words[0] in ("verify", "migrate", "uninstall"):
        assert f"the cluster is {clusters['staging'].url} (context staging)\n" in printed


@pytest.mark.parametrize("typed", ["ovn recover nb", "lab down", "uninstall --node"])
def test_a_command_for_this_host_rejects_a_context(typed, capsys):
    assert status_of(*typed.split(), "--context=staging")
    assert "this host" in "".join(capsys.readouterr())


@pytest.mark.parametrize("text", EXAMPLES)
def test_each_example_is_valid(text):
    values, rest = PARSER.parse_known_args(text.split())
    assert (rest, hasattr(values, "run")) == ([], True)


@pytest.mark.parametrize(
    ("typed", "message"),
    [
        ("stauts", "did you mean status?"),
        ("policy chek a b 80", "did you mean check?"),
        ("policy xyz", "there are check, matrix"),
        ("migrate check --contxt x", "did you mean --context?"),
        ("status --contxt x", "did you mean --context?"),
        ("plan --context x --from-dir .", "remove one of them"),
        ("help stauts", "did you mean status?"),
        ("trace a", "required"),
    ],
)
def test_a_typing_error_is_no_verdict(typed, message, capsys):
    assert status_of(*typed.split()) == 1
    output = capsys.readouterr()
    assert (output.out, message in output.err) == ("", True), output.err


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("--context x status -o json", "status --context x -o json"),
        ("-n shop policy --context=x check a b 80", "policy check -n shop --context=x a b 80"),
        ("lab kubectl -n shop get pods", "lab kubectl -n shop get pods"),
        ("--version", "--version"),
    ],
)
def test_kubectls_options_may_come_first(typed, meant):
    assert usage.with_options_last(typed.split()) == meant.split()


@pytest.mark.parametrize("port", ["80", "tcp 80", "tcp/80", "80/TCP"])
@pytest.mark.parametrize("form", ["json", "yaml"])
def test_each_way_to_write_a_port_and_to_name_a_tenant(port, form, capsys):
    files = f"--from-dir={ROOT / 'examples' / 'demo.yaml'}"
    assert status_of("policy", "check", "shop/cart", "shop/db", *port.split(), files, "-o", form) == 2
    assert yaml.safe_load(capsys.readouterr().out)["allowed"] is False
    assert status_of("explain", "pod", "web", "-n", "red", files, "-o", form) == 0
    (explained,) = yaml.safe_load(capsys.readouterr().out)
    assert explained["tenantNetworks"][explained["subnet"]] == "red/main/apps"


def test_text_has_the_tenants_own_names_and_explain_takes_them(capsys):
    files = f"--from-dir={ROOT / 'examples' / 'demo.yaml'}"
    for what, name in (("vpc", "red/main"), ("subnet", "red/main/apps"), ("Logical_Router", "red/main")):
        assert status_of("explain", what, name, files) == 0
        assert f"key: {name}\n" in capsys.readouterr().out


def test_version_without_a_cluster_still_prints_its_own(tmp_path, capsys):
    assert status_of("version", "--client") == 0
    assert status_of("version", f"--kubeconfig={tmp_path}/absent") == 1
    assert re.fullmatch(r"(command +ovnbridge [\d.]+\n){2}", capsys.readouterr().out)


# -- kubectl ko

KO_EXAMPLES = [
    shlex.split(line) for line in re.findall(r"^    (?:\w+=\w+ )*kubectl ko (.*?)'?$", PLUGIN.read_text(), re.M)
]
KO_COMMANDS = " ".join(re.findall(r"^@ (.*)", PLUGIN.read_text(), re.M)).split()
WRITING = [
    "reload",
    "nb restore /dev/null",
    "nb kick one",
    "perf",
    "diagnose subnet a",
    "nbctl ls-del a",
    "doctor --fix",
]
MOCK = """#!/bin/sh
echo "$*" >> "$CALLS"
case $* in
    *"config view"*) echo "URL (context NAME)" ;;
    *cluster/status*) printf 'Role: leader\\nServers:\\none\\ntwo\\n' ;;
    *" apply "*) exit 1 ;;
    *"get deployment,daemonset"*) echo "Deployment|kube-ovn-controller|1|1||1|1|1|1" ;;
    *) echo one ;;
esac
"""


@pytest.fixture
def ko(tmp_path):
    def run(*words):
        (tmp_path / "calls").write_text("")
        environment = os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}", "CALLS": str(tmp_path / "calls")}
        options = {"env": environment, "cwd": tmp_path, "stdin": subprocess.DEVNULL, "timeout": 60}
        done = subprocess.run([PLUGIN, *words], capture_output=True, text=True, **options)
        return done, (tmp_path / "calls").read_text()

    for name in ("kubectl", "ovnbridge"):
        (tmp_path / name).write_text(MOCK)
        (tmp_path / name).chmod(0o755)
    return run


def test_the_plugins_help_calls_nothing(ko):
    assert len(KO_COMMANDS) > 25
    for command in KO_COMMANDS:
        for words in ((command, "--help"), (command, "x", "y", "--help"), ("help", command)):
            done, calls = ko(*words)
            assert (done.returncode, calls, command in done.stdout, "example:" in done.stdout) == (0, "", True, True)


@pytest.mark.parametrize("words", [*KO_EXAMPLES, *map(str.split, WRITING)], ids=" ".join)
def test_each_call_of_the_plugin_has_the_context(ko, words):
    for given in (
        ["--context", "staging", "--kubeconfig=k", *words],
        [*words, "--kubeconfig", "k", "--context=staging"],
    ):
        done, calls = ko(*given)
        starts = re.findall(r"^(?:--context|-n |get |config |verify ).*", calls, re.M)
        assert starts, done.stderr
        assert all("--context=staging --kubeconfig=k" in call for call in starts)
        if " ".join(words) in WRITING:
            assert done.stderr.startswith("the cluster is URL (context NAME)\n")


@pytest.mark.parametrize(
    ("typed", "message"),
    [
        *(
            (f"{typed} --bogus", "--bogus")
            for typed in ("reload", "nb restore /dev/null", "nb kick a", "sb backup", "perf")
        ),
        *((f"{typed} --bogus", "--bogus") for typed in ("diagnose", "diagnose subnet a", "log", "env-check", "wait")),
        ("reload staging", "does not understand staging"),
        ("nb restore a b", "does not understand b"),
        ("nb status x", "does not understand x"),
        ("reload --context", "needs a value"),
        ("reload --context=", "needs a value"),
        ("reload --context --kubeconfig k", "needs a value"),
        ("vsctl --bogus", "which node"),
        ("relaod", "did you mean reload?"),
        ("--bogus reload", "no command --bogus"),
    ],
)
def test_the_plugin_stops_at_what_it_does_not_understand(ko, typed, message):
    done, calls = ko(*typed.split())
    assert (done.returncode, calls, message in done.stderr) == (1, "", True), done.stderr


def test_n_is_the_installations_namespace_unless_the_command_has_its_own(ko):
    assert "-n ovn rollout restart" in ko("reload", "-n", "ovn")[1]
    assert re.search(r"^-n kube-system exec .* flows -n shop$", ko("flows", "-n", "shop")[1], re.M)
    assert ko("nbctl", "show")[0].stderr == ""
