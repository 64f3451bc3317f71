"""The directory keeps the backup private, and `migrate` acts only on the cluster and in the state that it records."""

from __future__ import annotations

import argparse
import json
import os
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from migrations import journal

from ovnbridge.model.resource import DAEMON_SET, NAMESPACE
from ovnbridge.operations.migration import check, command, rollback_check, saved
from ovnbridge.operations.migration.chart import Source
from ovnbridge.operations.migration.check import Survey, Verdict
from ovnbridge.operations.migration.saved import Directory
from ovnbridge.operations.sources.files import InputError
from tests.support.installations import SYSTEM, workload


@pytest.fixture
def directory(tmp_path):
    return Directory(tmp_path / "new" / "migration")


def test_only_the_owner_reads_the_backup_and_an_interrupted_write_keeps_it(directory, monkeypatch):
    def disk_is_full(_):
        raise OSError(28, "No space left on device")

    directory.write_objects("backup.json", [{"kind": "Secret"}])
    attempt = directory.archive()
    directory.write("nb.backup", b"whole")
    assert {path.stat().st_mode & 0o777 for path in (directory.path, attempt)} == {0o700}
    assert (attempt / "backup.json").stat().st_mode & 0o777 == 0o600
    assert json.loads((attempt / "backup.json").read_text()) == {
        "apiVersion": "v1",
        "kind": "List",
        "items": [{"kind": "Secret"}],
    }
    monkeypatch.setattr(os, "fsync", disk_is_full)
    with pytest.raises(OSError, match="No space"):
        directory.write("nb.backup", b"half")
    assert directory.northbound() == b"whole"


def test_derived_values_are_renewed_until_the_user_edits_them(directory):
    file = directory.path / "values.yaml"
    assert directory.write_values({"a": 1})
    assert directory.write_values({"a": 2})
    file.write_text(edited := file.read_text().replace("a: 2", "a: 3"))
    assert not directory.write_values({"a": 4})
    assert (file.read_text(), edited.endswith("\na: 3\n")) == (edited, True)


def test_each_attempt_keeps_its_backup_and_the_journal_moves_last(directory, monkeypatch):
    moved = []
    rename = Path.rename
    monkeypatch.setattr(Path, "rename", lambda path, target: moved.append(path.name) or rename(path, target))
    directory.write_values({})
    for attempt in (b"1", b"2"):
        directory.record(journal())
        for name in ("a", "nb.backup", "z"):
            directory.write(name, attempt)
        directory.archive()
        assert (moved[-1], directory.journal()) == ("journal.json", None)
    assert sorted(path.name for path in directory.path.iterdir()) == ["attempt-1", "attempt-2", "values.yaml"]
    assert (directory.path / "attempt-1/nb.backup").read_bytes() == b"1"


def test_a_damaged_journal_is_not_taken_for_an_absent_one(directory):
    directory.write("journal.json", b"{")
    with pytest.raises(InputError, match=r"journal\.json: "):
        directory.journal()


async def test_a_second_run_continues_after_the_last_finished_step(directory):
    actions = {name: AsyncMock() for name in ("stop", "node a", "node b", "finish")}
    actions["node b"].side_effect = [TimeoutError, None]
    lines = []
    with pytest.raises(TimeoutError):
        await directory.perform(journal(), list(actions.items()), lines.append, at_once=5)
    await directory.perform(directory.journal(), list(actions.items()), lines.append)
    assert lines == ["[1/4] stop", "[2/4] node a", "[3/4] node b", "[3/4] node b", "[4/4] finish"]


class Migrate:
    """Runs the command, and stands for its checks and steps. A call returns the steps, the status and the output."""

    def __init__(self, directory, kubeconfig, uid):
        self._directory = directory
        self._options = (f"--kubeconfig={kubeconfig}", f"--directory={directory.path}")
        self._uid = uid
        self._steps = []
        self.blockers = []
        self.result = []
        """The changed connections, or the failure of the steps."""

    async def __call__(self, *words, state=None):
        if state is not None:
            self._directory.record(journal(**{"cluster": self._uid} | state))
        parser = argparse.ArgumentParser()
        command.add_command(parser.add_subparsers(), lambda action: action)
        values = parser.parse_args(["migrate", *words, *self._options])
        try:
            result = await values.run(values)
        except InputError as error:
            return self._steps, 1, str(error)
        return self._steps, result.status, "\n".join(result.lines(result.value))

    async def survey(self, _cluster, **options):
        self.options = options
        return Survey(await self.verdict_of(), None, None, values={"a": 1})

    async def verdict_of(self, *_):
        return Verdict(SYSTEM, blockers=list(self.blockers))

    def start(self, _cluster, _directory, request, _report):
        async def run(state):
            changes = await self._step("start")
            state.finished = not request.stop_after
            return changes

        async def prepare(_found):
            self._steps.append("prepare")
            return journal()

        self.request = request
        return SimpleNamespace(prepare=prepare, resume=lambda _: self._step("resume"), run=run)

    def rollback(self, *_):
        return SimpleNamespace(run=lambda _, verifies: self._step("roll back"))

    async def _step(self, name):
        self._steps.append(name)
        if isinstance(self.result, Exception):
            raise self.result
        return self.result


@pytest.fixture
async def migrate(server, cluster, directory, tmp_path, monkeypatch):
    (tmp_path / "config").write_text(json.dumps(server.kubeconfig()))
    migrate = Migrate(directory, tmp_path / "config", (await cluster.find(NAMESPACE, SYSTEM))["metadata"]["uid"])
    monkeypatch.delenv("KUBE_OVN_NS", raising=False)
    monkeypatch.setattr(command, "Start", migrate.start)
    monkeypatch.setattr(command, "Rollback", migrate.rollback)
    monkeypatch.setattr(check, "survey", migrate.survey)
    monkeypatch.setattr(rollback_check, "verdict_of", migrate.verdict_of)
    return migrate


BEGUN = {}
FINISHED = {"finished": True}
RETURNING = {"direction": "rollback"}
RETURNED = RETURNING | FINISHED


@pytest.mark.parametrize(
    ("words", "state", "steps", "status", "text"),
    [
        ("check", None, [], 0, "Nothing blocks the migration"),
        ("check", RETURNED, [], 0, "Nothing blocks the migration"),
        ("check", BEGUN, [], 1, "has begun. Continue with `ovnbridge migrate start`"),
        ("check", RETURNING, [], 1, "has begun. Continue with `ovnbridge migrate rollback`"),
        ("check", FINISHED, [], 1, "is finished"),
        ("start", None, ["prepare", "start"], 0, "ovnbridge runs on all nodes"),
        ("start --stop-after=n1", None, ["prepare", "start"], 0, "The other nodes keep their pods"),
        ("start", RETURNED, ["prepare", "start"], 0, "ovnbridge runs on all nodes"),
        ("start", BEGUN, ["resume", "start"], 0, "ovnbridge runs on all nodes"),
        ("start", FINISHED, [], 0, "finished already"),
        ("start", RETURNING, [], 1, "a rollback has begun"),
        ("start", {"cluster": "another"}, [], 1, "the backup of another cluster or namespace"),
        *((f"start --manifests=m --{option}=x", None, [], 1, "no effect") for option in ("image", "values", "chart")),
        ("rollback", None, [], 1, "has no backup"),
        *(("rollback", state, ["roll back"], 0, "1.14.5 runs on all nodes") for state in (BEGUN, FINISHED, RETURNING)),
        ("rollback", RETURNED, [], 0, "restored already"),
        ("rollback", {"cluster": "another"}, [], 1, "the backup of another cluster or namespace"),
        *((f"rollback -n {name}", FINISHED, [], 1, "another cluster or namespace") for name in ("default", "absent")),
        ("rollback --dry-run", FINISHED, [], 0, "Nothing blocks the return to Kube-OVN 1.14.5"),
        *(("rollback --dry-run", state, [], 1, "has no migration whose rollback") for state in (None, RETURNING)),
    ],
)
async def test_what_each_action_does_in_each_state(migrate, words, state, steps, status, text):
    *outcome, output = await migrate(*words.split(), state=state)
    assert outcome == [steps, status]
    assert text in output


@pytest.mark.parametrize(
    ("words", "state"), [("check", None), ("start", None), ("rollback", FINISHED), ("rollback --dry-run", FINISHED)]
)
async def test_a_blocker_stops_each_action_before_its_steps(migrate, words, state):
    migrate.blockers = ["A node is down."]
    steps, status, output = await migrate(*words.split(), state=state)
    assert (steps, status, "- A node is down." in output, "Nothing blocks" in output) == ([], 2, True, False)


async def test_no_blocker_stops_a_rollback_that_has_begun(migrate):
    migrate.blockers = ["NB does not fit."]
    assert (await migrate("rollback", state=RETURNING))[:2] == (["roll back"], 0)


async def test_a_new_attempt_does_not_overwrite_the_former_backup(migrate, directory):
    directory.write("nb.backup", b"former")
    await migrate("start", state=RETURNED)
    assert (directory.path / "attempt-1/nb.backup").read_bytes() == b"former"


async def test_the_probes_of_a_migration_name_its_only_directory(migrate, cluster, directory):
    def probes(path):
        metadata = {"annotations": {"ovnbridge.io/migration-directory": str(path)}}
        return workload("DaemonSet", "ovnbridge-migration", metadata=metadata)

    await cluster.store(probes("/elsewhere"))
    steps, status, output = await migrate("start")
    assert (steps, status, "--directory=/elsewhere" in output) == ([], 2, True)
    assert not (directory.path / saved.VALUES).exists()
    assert (await migrate("rollback"))[1] == 1
    await cluster.store(probes(directory.path))
    assert (await migrate("check"))[1] == 0
    assert {path.name for path in directory.path.iterdir()} == {"plan.txt", "values.yaml"}
    assert await migrate("rollback") == ([], 0, "The migration had not changed Kube-OVN yet.")
    assert await cluster.names(DAEMON_SET) == []


@pytest.mark.parametrize(
    ("action", "state", "advice"),
    [
        ("start", None, "Nothing has changed"),
        ("start", BEGUN, "start` again, or run"),
        ("rollback", RETURNING, "rollback` again"),
    ],
)
@pytest.mark.parametrize("error", [TimeoutError("late"), PermissionError("late")], ids=["wait", "file"])
async def test_a_failure_says_how_to_go_on(migrate, action, state, advice, error):
    migrate.result = error
    _, status, output = await migrate(action, state=state)
    assert (status, output.startswith("late. "), advice in output) == (1, True, True)


@pytest.mark.parametrize(
    ("change", "status"), [("open before, refused", 2), ("refused before, open", 2), ("refused before, no answer", 0)]
)
@pytest.mark.parametrize("words", ["start", "start --stop-after=n1", "rollback"])
async def test_a_lost_or_opened_connection_is_a_negative_result(migrate, directory, words, change, status):
    migrate.result = [f"node n1 to Service a/web{number}: {change} now" for number in range(21)]
    _, result, output = await migrate(*words.split(), state=BEGUN)
    assert (result, output.count("Service a/web"), "connections.txt has all" in output) == (
        status,
        20 if status else 0,
        True,
    )
    assert (directory.path / "connections.txt").read_text().splitlines() == migrate.result


async def test_the_options_reach_the_steps_with_paths_that_a_second_run_finds(migrate, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    await migrate("start")
    assert migrate.options == {"gitops_suspended": False, "assumed_version": "", "at_once": 1}
    assert (migrate.request.source, migrate.request.outside, migrate.request.stop_after) == (None, [], "")
    (tmp_path / "chart").mkdir()
    words = (
        "--gitops-suspended --from-version=v1.14.5 --parallel=3 --image=i -f v --chart=chart --outside=[fd00::1]:443"
    )
    await migrate("start", *words.split())
    assert migrate.options == {"gitops_suspended": True, "assumed_version": "1.14.5", "at_once": 3}
    assert migrate.request.source == Source(chart=f"{tmp_path}/chart", image="i", values=(f"{tmp_path}/v",))
    assert [(target.address, target.port) for target in migrate.request.outside] == [("fd00::1", 443)]
    assert migrate.request.at_once == 3
    await migrate("start", "--chart=oci://registry/chart")
    assert migrate.request.source == Source(chart="oci://registry/chart")
    await migrate("start", "--manifests=m")
    assert migrate.request.source == Source(manifests=f"{tmp_path}/m")
    assert "no context 'typo'" in (await migrate("start", "--context=typo"))[2]


@pytest.mark.parametrize(
    "option",
    [
        "parallel=0",
        "parallel=x",
        "outside=host:443",
        "outside=192.0.2.1:x",
        *(f"from-version={text}" for text in ("1.14", "2.1.0", "1.x.0")),
    ],
)
def test_an_invalid_option_is_refused(option, capsys):
    parser = argparse.ArgumentParser()
    command.add_command(parser.add_subparsers(), lambda action: action)
    with pytest.raises(SystemExit):
        parser.parse_args(["migrate", "start", f"--{option}"])
    assert f"--{option.replace('=', ': ')} " in capsys.readouterr().err
