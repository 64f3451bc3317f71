"""Compiles a cluster or manifests for the questions of `ovnbridge policy`."""

from __future__ import annotations

import argparse

from ovnbridge.controller import ControllerState
from ovnbridge.operations import loading
from ovnbridge.operations.dry_run import dry_run
from ovnbridge.operations.policy import stand_ins
from ovnbridge.operations.sources.files import InputError
from ovnbridge.output import remark
from ovnbridge.roles.controller_flags import compile_options

_CLUSTER_POLICIES = ("AdminNetworkPolicy", "BaselineAdminNetworkPolicy", "ClusterNetworkPolicy")


async def compiled(values: argparse.Namespace) -> ControllerState:
    """Return the state after a dry run, for queries about desired rows. No NB database is needed."""
    state, notes, settings = await loading.read_state(values, nb_needed=False)
    if notes.rejected or (notes.problems and notes.manifests):
        raise InputError("cannot evaluate policies until the unreadable objects are corrected")
    if not settings.enable_anp:
        for kind in _CLUSTER_POLICIES:
            if count := state.world.size(kind):
                remark(f"ignored: {count} {kind}: the controller enforces them only with --enable-anp")
    has_stand_ins = notes.manifests and stand_ins.are_needed(state)
    if has_stand_ins:
        stand_ins.schedule(state)
    await dry_run(state, compile_options(settings))
    if has_stand_ins:
        stand_ins.start(state)
    loading.remark_on_failures(state)
    return state
