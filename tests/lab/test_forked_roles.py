"""A role that the fork server starts has what `nsenter … python -m ovnbridge` would give it."""

from __future__ import annotations

import os
import signal
import sys
from pathlib import Path

import pytest
import pytest_asyncio
from ovnbridge_lab import LabError
from ovnbridge_lab.processes import complete

from tests.support.labs import chart_lab, forked_python
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with chart_lab(nodes=2) as lab:
        yield lab


def is_forked(pid):
    return b"ovnbridge_lab.forking.server" in Path(f"/proc/{pid}/cmdline").read_bytes()


def surroundings(pid):
    links = [f"ns/{kind}" for kind in ("mnt", "net", "pid", "uts")] + ["cwd", "root", "fd/0", "fd/1", "fd/2"]
    ignored_signals = next(line for line in Path(f"/proc/{pid}/status").read_text().splitlines() if "SigIgn" in line)
    found = {link: os.readlink(f"/proc/{pid}/{link}") for link in links}
    return found | {"leads its session": os.getsid(pid) == pid, "ignores": ignored_signals}


async def test_only_the_first_start_is_a_fork_and_a_restart_has_the_same_surroundings(lab):
    agent = lab.component("cni-node1")
    assert is_forked(agent.pid)
    forked = surroundings(agent.pid)

    await agent.stop()
    assert agent.state == "ended with status 0"
    await agent.start()
    await lab.wait_until_idle()

    assert not is_forked(agent.pid)
    assert forked == surroundings(agent.pid)


async def test_the_lab_learns_that_a_forked_role_was_killed(lab):
    webhook = lab.component("webhook")
    assert is_forked(webhook.pid)
    os.kill(webhook.pid, signal.SIGKILL)
    await until(lambda: webhook.state == "ended by SIGKILL", "the exit status arrives")


async def test_forked_roles_end_with_their_lab():
    async with chart_lab(nodes=1) as lab:
        role = Path(f"/proc/{lab.component('controller').pid}")
        assert is_forked(role.name)
    assert not role.exists()


async def test_a_forked_role_reports_a_wrong_flag():
    with pytest.raises(LabError, match=r"(?s)controller ended with status 2.*unknown arguments: --typo"):
        await chart_lab(nodes=1, controller_args=["--typo"]).start()


async def test_a_lab_names_a_fork_server_that_is_gone(tmp_path):
    with pytest.raises(LabError, match=r"the fork server .*gone cannot run ovnbridge"):
        await chart_lab(nodes=1, fork_server=str(tmp_path / "gone")).start()


@pytest.mark.parametrize(
    ("words", "environment", "shown"),
    [
        (["ovnbridge", "plan", "--from-dir=absent"], {}, "absent"),
        (["ovnbridge", "--role=monitor", "--help"], {"COLUMNS": "200"}, "$OVN_TLS_DIR/key"),
        (["timeit", "-n1", "-r1", "import ovs.dirs; exit(ovs.dirs.RUNDIR)"], {"OVS_RUNDIR": "/other"}, "/other"),
        (["timeit", "-n1", "-r1", "import sys; exit(str('/more' in sys.path))"], {"PYTHONPATH": "/more"}, "True"),
    ],
    ids=["an error", "a variable", "a variable that is read on import", "an import path"],
)
async def test_a_forked_command_prints_what_a_new_python_prints(words, environment, shown):
    forked = await complete([*forked_python(), "-m", *words], environment=environment, timeout=60)
    assert shown in forked.stdout + forked.stderr
    new = await complete([sys.executable, "-m", *words], environment=environment, timeout=60)
    assert (forked.returncode, forked.stdout, forked.stderr) == (new.returncode, new.stdout, new.stderr)
