"""`--help` is accurate: a flag that nothing reads is marked as such, with the reason."""

from __future__ import annotations

import re
from importlib.metadata import entry_points
from pathlib import Path

import pytest

from ovnbridge import cli
from ovnbridge.compile.options import Options
from ovnbridge.engine.option import option_fields
from ovnbridge.features import FEATURES
from ovnbridge.roles import cni_flags, controller_flags
from ovnbridge.settings import KLOG_FLAGS, Flag

PACKAGE = Path(__file__).parents[2] / "ovnbridge"
ROLES = sorted(entry_points(group="ovnbridge.roles").names)


def read_by(role: str) -> set[str]:
    """Names of the flags that a role's own module, or one that all roles share, looks at."""
    others = tuple(other.replace("-", "_") for other in ROLES if other != role)
    paths = (path for path in PACKAGE.rglob("*.py") if path.parent.name != "roles" or not path.name.startswith(others))
    text = "\n".join(path.read_text() for path in paths)
    return {
        name.replace("_", "-") for name in re.findall(r"(?:settings\.|first\.|getattr\(settings, \")([a-z_0-9]+)", text)
    }


BY_PATTERN = re.compile(r"cluster-.*-loadbalancer")


@pytest.mark.parametrize(
    ("role", "flags"), [("controller", controller_flags.FLAGS), ("cni", cni_flags.FLAGS), ("any", KLOG_FLAGS[2:])]
)
def test_flags_without_effect_are_documented_as_such(role: str, flags: tuple[Flag, ...]) -> None:
    read = read_by(role)
    if role == "controller":
        declared = (field for struct in (Options, *FEATURES.options) for field in option_fields(struct))
        read |= {field.flag for field in declared}
    unread = {flag.name for flag in flags if flag.name not in read and not BY_PATTERN.fullmatch(flag.name)}
    assert {flag.name for flag in flags if flag.inert} == unread, "give such a flag `inert`, or take that away"


def test_help_describes_every_flag(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        cli.main(["--role=controller", "--help"])
    assert ended.value.code == 0
    words = " ".join(capsys.readouterr().out.split())
    active, without = words.split("flags without effect:")
    assert "--default-cidr TEXT CIDRs of the default subnet (default 10.16.0.0/16)" in active
    assert "--ovn-nb-addr TEXT OVN NB remotes, comma separated ($OVN_NB_ADDR)" in active
    assert "seconds between garbage collections: stale rows are deleted immediately" in without
    assert all(f"--{flag.name} " in words for flag in controller_flags.FLAGS)


@pytest.mark.parametrize("role", ROLES)
def test_every_role_reads_its_command_line(role: str, capsys: pytest.CaptureFixture[str]) -> None:
    """A flag of a type that the usage message had no word for kept the pinger from starting."""
    with pytest.raises(SystemExit) as ended:
        cli.main([f"--role={role}", "--help"])
    assert ended.value.code == 0, capsys.readouterr().err
