"""The ic-controller role: connects this cluster to others with OVN-IC (see `interconnect/`)."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Iterable
from typing import Final

from ovnbridge.engine.world import World
from ovnbridge.interconnect.connector import Interconnector
from ovnbridge.interconnect.state import CONFIG
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import ConfigMap
from ovnbridge.model.resource import CONFIG_MAP, VPC
from ovnbridge.observe.log import logger
from ovnbridge.ovn.remotes import TLS_FLAGS, northbound_remotes, remote_problems, southbound_remotes
from ovnbridge.reactor import KubeSource
from ovnbridge.roles.shared import Shared
from ovnbridge.settings import Flag

log = logger(__name__)  # a public name of 0.1.0

FLAGS: Final = (
    Flag("ovn-nb-addr", "", "remotes of this cluster's northbound database", env="OVN_NB_ADDR"),
    Flag("ovn-sb-addr", "", "remotes of this cluster's southbound database", env="OVN_SB_ADDR"),
    Flag("cluster-router", "ovn-cluster", "router of the default VPC"),
    Flag("namespace", "kube-system", f"namespace of the ConfigMap {CONFIG}", env="POD_NAMESPACE"),
    *TLS_FLAGS,
)


class _Role:
    name = "ic-controller"
    flags = FLAGS

    def problems(self, settings: argparse.Namespace) -> Iterable[str]:
        """Validate the remotes of the local databases."""
        remotes = (*northbound_remotes(settings.ovn_nb_addr), *southbound_remotes(settings.ovn_sb_addr))
        return remote_problems(remotes) if remotes else ["no OVN databases: give --ovn-nb-addr and --ovn-sb-addr"]

    async def run(self, settings: argparse.Namespace, shared: Shared) -> None:
        """Reconcile the interconnection until cancelled."""
        world, changed = World(()), asyncio.Event()
        shared.failures.watch(world.failures)
        shared.objects.subscribe(KubeSource(world, changed.set))
        cache = await shared.cache()
        selector = f"metadata.name={CONFIG}"
        cache.want(CONFIG_MAP, ConfigMap, namespace=settings.namespace, field_selector=selector, consistent=False)
        cache.want(VPC, Vpc, field_selector=f"metadata.name={settings.cluster_router}", consistent=False)
        await cache.synced()
        await Interconnector(settings, await shared.connection(), world, changed).run()


role = _Role()
