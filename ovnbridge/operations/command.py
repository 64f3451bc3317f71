"""Registers the operator commands, in the order of the help."""

from __future__ import annotations

import argparse

from ovnbridge.operations import doctor, loading, status_command, sysdump, uninstall, version, vpn
from ovnbridge.operations.flows import command as flows_command
from ovnbridge.operations.migration import command as migration_command
from ovnbridge.operations.plans import command as plan_command
from ovnbridge.operations.policy import command as policy_command
from ovnbridge.operations.policy.compiled import compiled
from ovnbridge.operations.runner import runner
from ovnbridge.operations.tracing import command as trace_command
from ovnbridge.operations.upgrade import command as upgrade_command
from ovnbridge.operations.verify import command as verify_command


def add_commands(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Add all commands of this package."""
    status_command.add_command(subparsers, runner)
    verify_command.add_command(subparsers, runner)
    doctor.add_command(subparsers, loading.add_options, runner, loading.read_state)
    trace_command.add_command(subparsers, runner)
    policy_command.add_command(subparsers, loading.add_options, runner, compiled)
    flows_command.add_command(subparsers, runner)
    plan_command.add_commands(subparsers, runner)
    sysdump.add_command(subparsers, runner)
    vpn.add_command(subparsers, runner)
    upgrade_command.add_command(subparsers, runner)
    migration_command.add_command(subparsers, runner)
    uninstall.add_command(subparsers)
    version.add_command(subparsers, runner)
    for name in ("doctor", "policy", "sysdump"):
        subparsers.choices[name].set_defaults(takes_rest=True)  # the controller's flags
    for name in ("doctor", "sysdump"):
        loading.add_namespace(subparsers.choices[name])
