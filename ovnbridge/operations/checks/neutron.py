"""The doctor's checks of a northbound database that OpenStack's Neutron uses too."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.compile.subnets.foreign import NEUTRON_DROP_GROUP
from ovnbridge.operations.findings import Facts, Finding


def has_neutron(facts: Facts) -> bool:
    """Return whether Neutron has ever started with this database."""
    return NEUTRON_DROP_GROUP in facts.rows.get("Port_Group", {})


def neutron_settings(facts: Facts) -> Iterator[Finding]:
    """Report the settings with which Neutron changes the cluster's network."""
    if not has_neutron(facts):
        return
    options = facts.rows.get("NB_Global", {}).get((), {}).get("options") or {}
    if options.get("ignore_lsp_down") == "false":
        message = "Neutron has set ignore_lsp_down=false, so OVN answers no ARP request for a Vip without a bound port"
        action = "in Neutron, set `[ovn_nb_global] ignore_lsp_down = true` and restart its maintenance worker"
        yield Finding("neutron-setting", "warning", ("NB_Global",), message, action)
    message = "Neutron uses this database. In repair mode, its synchronisation deletes the ACLs of every Subnet"
    action = "in Neutron, keep `[ovn] neutron_sync_mode = log`, and see docs/guide/openstack.md before a repair"
    yield Finding("neutron-setting", "note", ("Neutron",), message, action)
