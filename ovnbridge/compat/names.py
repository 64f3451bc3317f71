"""The former names of constants, functions, classes, methods and parameters, by the present name of their module.

`finder.py` calls `add_to` when such a module has been imported.
"""

from __future__ import annotations

from importlib import import_module

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from types import ModuleType
    from typing import Any

NAMES = {
    "ovnbridge.compile": {"BUILT_IN": "ovnbridge.features:BUILT_IN"},
    "ovnbridge.compile.announcement": {"misunderstood": "invalid_bgp_events"},
    "ovnbridge.compile.bounds": {
        "MOST_NETWORKS": "MAX_NETWORKS",
        "MOST_NAMES": "MAX_NAMES",
        "LONGEST_OPTIONS": "MAX_OPTIONS_LENGTH",
    },
    "ovnbridge.compile.gateways.egress_replicas": {
        "deployment_key": "ovnbridge.compile.workloads.gateway_pods:deployment_key",
        "owned_by": "ovnbridge.compile.workloads.gateway_pods:owned_by",
    },
    "ovnbridge.compile.gateways.nat_routes": {"held": "hold_rows"},
    "ovnbridge.compile.nat.contention": {
        "FLOATING": "ovnbridge.compile.addresses.slots:FLOATING",
        "port_slot": "ovnbridge.compile.addresses.slots:port_slot",
    },
    "ovnbridge.compile.pods.address_pairs": {"further_addresses": "extra_addresses"},
    "ovnbridge.compile.pods.guest": {"guest_mac": "ovnbridge.compat.unused:guest_mac"},
    "ovnbridge.compile.pods.request": {"asked": "address_request", "Asked": "ovnbridge.compat.unused:Asked"},
    "ovnbridge.compile.policies.matches": {"LONGEST_LIST": "MAX_LIST_LENGTH"},
    "ovnbridge.compile.services.service": {
        "further_load_balancers": "extra_load_balancers",
        "ROUTER_NOTE": "ovnbridge.compile.services.placement:ROUTER_NOTE",
        "GIVEN_VIPS": "ovnbridge.model.service:GIVEN_VIPS",
        "SWITCH_VIP_NOTE": "ovnbridge.model.service:SWITCH_VIP_NOTE",
        "VPC_NOTE": "ovnbridge.model.service:VPC_NOTE",
        "service_vpc": "ovnbridge.compat.unused:service_vpc",
    },
    "ovnbridge.compile.switches.dhcp": {"parsed": "ovnbridge.model.dhcp_options:parsed"},
    "ovnbridge.compile.vpcs.external": {
        "Attachment": "ovnbridge.compile.vpcs.attachments:Attachment",
        "attached_subnets": "ovnbridge.compile.vpcs.attachments:attached_subnets",
        "attachment": "ovnbridge.compile.vpcs.attachments:attachment",
        "attachments": "ovnbridge.compile.vpcs.attachments:attachments",
        "external_subnets": "ovnbridge.compile.vpcs.attachments:external_subnets",
        "gateways": "ovnbridge.compile.vpcs.attachments:gateways",
        "has_port": "ovnbridge.compile.vpcs.attachments:has_port",
        "port_networks": "ovnbridge.compile.vpcs.attachments:port_networks",
        "default_next_hops": "ovnbridge.compile.vpcs.default_hops:default_next_hops",
        "default_subnet": "ovnbridge.compile.vpcs.default_hops:default_subnet",
        "ecmp_nodes": "ovnbridge.compile.vpcs.default_hops:ecmp_nodes",
    },
    "ovnbridge.compile.vpcs.failover": {
        "MARKS": "ovnbridge.compile.vpcs.failover.states:MARKS",
        "RESET": "ovnbridge.compile.vpcs.failover.states:RESET",
        "SESSIONS": "ovnbridge.compile.vpcs.failover.states:SESSIONS",
        "Session": "ovnbridge.compile.vpcs.failover.states:Session",
        "TIMED_OUT": "ovnbridge.compile.vpcs.failover.states:TIMED_OUT",
        "VERIFY": "ovnbridge.compile.vpcs.failover.states:VERIFY",
        "after": "ovnbridge.compile.vpcs.failover.states:next_state",
        "is_outage": "ovnbridge.compile.vpcs.failover.states:is_outage",
        "marks": "ovnbridge.compile.vpcs.failover.states:marks",
        "ranked": "ovnbridge.compile.vpcs.failover.states:ranked",
        "session": "ovnbridge.compile.vpcs.failover.states:session",
        "session_key": "ovnbridge.compile.vpcs.failover.states:session_key",
        "timeout": "ovnbridge.compile.vpcs.failover.states:timeout",
    },
    "ovnbridge.compile.vpcs.router": {"EXTERNAL_VPC": "ovnbridge.compile.subnets.foreign:EXTERNAL_VPC"},
    "ovnbridge.compile.workloads.networks": {"wishes": "requested_annotations", "pod_note": "pod_annotation"},
    "ovnbridge.compile.workloads.sticky": {
        "INDEXES": "ovnbridge.compile.workloads.holder:INDEXES",
        "STATEFUL_SET": "ovnbridge.compile.workloads.holder:STATEFUL_SET",
        "VIRTUAL_MACHINE": "ovnbridge.compile.workloads.holder:VIRTUAL_MACHINE",
        "alive": "ovnbridge.compile.workloads.holder:alive",
        "holder": "ovnbridge.compile.workloads.holder:holder",
        "launchers": "ovnbridge.compile.workloads.holder:launchers",
        "ordinal": "ovnbridge.compile.workloads.holder:ordinal",
        "provider_of": "ovnbridge.compile.workloads.holder:provider_of",
        "virtual_machine": "ovnbridge.compile.workloads.holder:virtual_machine",
        "serving_pod": "ovnbridge.compat.unused:serving_pod",
    },
    "ovnbridge.compile.workloads.tenancy": {
        "refused_wishes": "denied_annotations",
        "refused_groups": "denied_groups",
        "further_problem": "extra_address_problem",
    },
    "ovnbridge.console.connections": {
        "Edge": "ovnbridge.console.charts:Edge",
        "port_text": "ovnbridge.console.charts:port_text",
        "workload_text": "ovnbridge.console.charts:workload_text",
        "MOST_KEPT": "MAX_KEPT",
        "MOST_ROWS": "MAX_ROWS",
        "MOST_EDGES": "MAX_EDGES",
    },
    "ovnbridge.console.what_if": {
        "MOST_BYTES": "MAX_BYTES",
        "MOST_POLICIES": "MAX_POLICIES",
        "MOST_DEPTH": "MAX_DEPTH",
        "MOST_CHECKS": "MAX_CHECKS",
        "MOST_SHOWN": "MAX_SHOWN",
    },
    "ovnbridge.engine.engine": {
        "Reader": "ovnbridge.engine.reader:Reader",
        "Unit": "ovnbridge.engine.reader:Unit",
        "Query": "ovnbridge.engine.reader:Query",
        "Source": "ovnbridge.engine.reader:Source",
    },
    "ovnbridge.engine.items": {"LONGEST_MESSAGE": "MAX_MESSAGE_LENGTH", "STANDS": "KEEP_ONLY"},
    "ovnbridge.engine.reader": {"Asked": "QuerySource"},
    "ovnbridge.ipam.pool": {"MOST_RANGES": "MAX_RANGES"},
    "ovnbridge.kube.blocking": {"call": "request", "get": "request"},
    "ovnbridge.kube.connection": {"LONGEST_LINE": "MAX_LINE_BYTES"},
    "ovnbridge.kube.credentials": {"Identity": "ovnbridge.kube.login:Identity"},
    "ovnbridge.kube.events": {"LONGEST_NAME": "MAX_NAME_LENGTH"},
    "ovnbridge.kube.kubeconfig": {"CredentialsError": "ovnbridge.kube.access:CredentialsError"},
    "ovnbridge.kube.repeats": {"LONGEST_DELAY": "MAX_DELAY_SECONDS"},
    "ovnbridge.model.crd.base": {"MOST_COUNTED": "MAX_COUNTED"},
    "ovnbridge.model.crd.cel": {"said": "is_set", "holds": "lies_in"},
    "ovnbridge.model.flows.wire": {"MOST_RECORDS": "MAX_RECORDS"},
    "ovnbridge.model.names": {"LONGEST_LABEL": "MAX_LABEL_LENGTH", "LONGEST_NAME": "MAX_NAME_LENGTH"},
    "ovnbridge.model.nat_gateway": {"Order": "ReplicaConfig", "Standing": "ReplicaStatus"},
    "ovnbridge.node.cni.request": {"Route": "ovnbridge.node.plan:Route"},
    "ovnbridge.node.compile.node_ports": {"PORT": "ovnbridge.node.compile.rows:PORT"},
    "ovnbridge.node.compile.subnets": {"prefixes": "ovnbridge.model.address:prefixes"},
    "ovnbridge.node.dataplane.ovs_reconciler": {"SwitchKeeper": "SwitchReconciler"},
    "ovnbridge.node.dataplane.reconciler": {"Facility": "Backend", "Keeper": "Reconciler"},
    "ovnbridge.node.flows.holders": {"MOST_DEPARTED": "MAX_DEPARTED"},
    "ovnbridge.node.flows.ipfix": {
        "LONGEST_MESSAGE": "MAX_MESSAGE_LENGTH",
        "MOST_FIELDS": "MAX_FIELDS",
        "MOST_TEMPLATES": "MAX_TEMPLATES",
        "MOST_LAYOUTS": "MAX_LAYOUTS",
    },
    "ovnbridge.node.flows.overload": {"LONGEST_PAUSE": "MAX_PAUSE_SECONDS"},
    "ovnbridge.node.flows.recorder": {"MOST_RULES": "MAX_RULES"},
    "ovnbridge.node.linux.tc": {"CannotDisturb": "NetemUnavailable", "Disturbance": "Netem"},
    "ovnbridge.node.probes.dns": {"tells": "is_conclusive"},
    "ovnbridge.node.provider.uplink": {"refusal": "attach_error"},
    "ovnbridge.operations.checks.cluster": {
        "databases": "ovnbridge.operations.checks.ovn:databases",
        "version_mismatches": "ovnbridge.operations.checks.ovn:version_mismatches",
    },
    "ovnbridge.operations.flows.command": {
        "opened": "ovnbridge.operations.flows.source:open_reader",
        "require_records": "ovnbridge.compat.unused:require_records",
    },
    "ovnbridge.operations.flows.flow": {
        "Endpoint": "ovnbridge.model.flows.flow:Endpoint",
        "Flow": "ovnbridge.model.flows.flow:Flow",
        "Policy": "ovnbridge.model.flows.flow:Policy",
    },
    "ovnbridge.operations.flows.tally": {"passed": "ovnbridge.compat.unused:passed"},
    "ovnbridge.operations.policy.command": {"with_workloads": "ovnbridge.compat.unused:with_workloads"},
    "ovnbridge.operations.policy.recent": {
        "Recent": "ovnbridge.compat.unused:Recent",
        "read": "ovnbridge.compat.unused:read_recent",
    },
    "ovnbridge.operations.uninstall": {
        "CLEANER": "ovnbridge.operations.installation.cleaner:CLEANER",
        "cleaner": "ovnbridge.operations.installation.cleaner:cleaner",
        "GROUP": "ovnbridge.operations.installation.parts:GROUP",
    },
    "ovnbridge.ovn.members": {
        "NotFound": "ovnbridge.kube.blocking:NotFound",
        "call": "ovnbridge.kube.blocking:request",
        "get": "ovnbridge.kube.blocking:request",
    },
    "ovnbridge.ovn.node": {
        "database_directory": "ovnbridge.ovn.local_ovs:database_directory",
        "run_directory": "ovnbridge.ovn.local_ovs:run_directory",
    },
    "ovnbridge.ovn.operate": {"show_status": "ovnbridge.compat.unused:show_status"},
    "ovnbridge.ovn.store": {
        "found_anew": "bootstrap_again",
        "join_or_found": "join_or_bootstrap",
        "may_found": "may_bootstrap",
    },
    "ovnbridge.ovn.tools": {"say": "log_line"},
    "ovnbridge.ovsdb.server": {"refusal": "unusable_reason"},
    "ovnbridge.pki.databases": {
        "make_authority": "ovnbridge.pki.openssl:make_authority",
        "make_certificate": "ovnbridge.pki.openssl:make_certificate",
        "requested_name": "ovnbridge.pki.openssl:requested_name",
        "sign": "ovnbridge.pki.openssl:sign",
    },
    "ovnbridge.pki.requests": {"each": "ovnbridge.pki.openssl:each", "have_key": "ovnbridge.pki.openssl:have_key"},
    "ovnbridge.pki.signer": {"Refused": "Denied"},
    "ovnbridge.reactor.reactor": {"LONGEST_HOLD": "MAX_DELAY_SECONDS"},
    "ovnbridge.settings": {"NOT_BUILT": "ovnbridge.compat.unused:NOT_BUILT"},
    "ovnbridge.validation": {"Judge": "Validator"},
    "ovnbridge.validation.validator": {"Judge": "Validator"},
    "ovnbridge.webhook.server": {
        "CertificateError": "ovnbridge.pki.openssl:CertificateError",
        "SECRET": "ovnbridge.pki.serving:SECRET",
        "KeyPair": "ovnbridge.pki.serving:KeyPair",
        "make_key_pair": "ovnbridge.pki.serving:make_key_pair",
        "read_key_pair": "ovnbridge.pki.serving:read_key_pair",
        "shared_key_pair": "ovnbridge.pki.serving:shared_key_pair",
    },
}
"""Former name to present name. `module:name` is in another module, which is imported only when the name is used."""

MEMBERS = {
    "ovnbridge.compile.selector": {"Selection.said": "description"},
    "ovnbridge.engine.reader": {"Reader.noted": "call_and_record"},
    "ovnbridge.ipam.values": {"PoolFacts.holds": "contains"},
    "ovnbridge.ovsdb.commit.deferred": {"Deferred.hold": "defer"},
    "ovnbridge.reactor.check": {"Checkable.pump": "run_slice"},
    "ovnbridge.reactor.reactor": {"Reactor.pump": "run_slice"},
}
"""`Class.former` to the present name of that method or property."""

PARAMETERS = {
    "ovnbridge.compile.addresses.claim": {"claimed": {"wish": "request"}},
    "ovnbridge.compile.bounds": {"list_faults": {"wishes": "requested"}},
    "ovnbridge.compile.nat.pod": {"requested": {"wishes": "annotations"}},
    "ovnbridge.compile.options": {"router_mac": {"wished": "requested"}},
    "ovnbridge.compile.pods.address_pairs": {"extra_addresses": {"wished": "requested"}},
    "ovnbridge.compile.pods.request": {
        "address_request": {"what": "network"},
        "annotation_faults": {"what": "network"},
        "foreign_mac": {"what": "network"},
    },
    "ovnbridge.compile.switches.dhcp": {"own_options": {"wishes": "requested"}},
    "ovnbridge.compile.vpcs.failover.states": {"marks": {"found": "state"}, "next_state": {"found": "state"}},
    "ovnbridge.compile.workloads.tenancy": {
        "choice_faults": {"wishes": "requested"},
        "denied_annotations": {"wishes": "requested"},
        "node_faults": {"wishes": "requested"},
    },
    "ovnbridge.node.compile.limits": {"buckets": {"noted": "recorded"}},
    "ovnbridge.validation.review": {"answer": {"judge": "validator"}},
}
"""By function, the former and the present name of a parameter."""

GROWN_TUPLES = {
    "ovnbridge.compile.gateways.egress_replicas": ("Replica", 8),
    "ovnbridge.compile.nat.contention": ("User", 3),
    "ovnbridge.node.flows.ipfix": ("Sample", 10),
    "ovnbridge.ovn.raft": ("Status", 7),
    "ovnbridge.pki.signer": ("Issuer", 3),
}
"""A named tuple and its former length (`grown_tuples.py`)."""

MODULES = frozenset((*NAMES, *MEMBERS, *PARAMETERS, *GROWN_TUPLES))


def add_to(module: ModuleType) -> None:
    """Make a module's former names work."""
    name = module.__name__
    if name in NAMES:
        module.__getattr__ = lambda former: _resolve(module, former)  # type: ignore[method-assign]
        vars(module).get("__all__", []).extend(NAMES[name])
    for former, present in MEMBERS.get(name, {}).items():
        class_name, member = former.split(".")
        owner = getattr(module, class_name)
        setattr(owner, member, getattr(owner, present))
    for function, renamed in PARAMETERS.get(name, {}).items():
        setattr(module, function, _accepting(getattr(module, function), renamed))
    if name in GROWN_TUPLES:
        from ovnbridge.compat.grown_tuples import also_unpack_as

        class_name, former_length = GROWN_TUPLES[name]
        also_unpack_as(getattr(module, class_name), former_length)


def _resolve(module: ModuleType, name: str) -> Any:
    """Return an attribute that a module does not define."""
    former_names = NAMES[module.__name__]
    if name == "__all__":  # `from module import *` asks for it
        return [*(defined for defined in vars(module) if not defined.startswith("_")), *former_names]
    if name not in former_names:
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")
    other_module, _, present = former_names[name].rpartition(":")
    return getattr(import_module(other_module) if other_module else module, present)


def _accepting(function: Callable[..., Any], renamed: dict[str, str]) -> Callable[..., Any]:
    """Return a function that also accepts the former names of its keyword arguments."""
    from functools import wraps

    @wraps(function)
    def call(*arguments: Any, **keywords: Any) -> Any:
        if keywords:
            keywords = {renamed.get(name, name): value for name, value in keywords.items()}
        return function(*arguments, **keywords)

    call.former_parameters = renamed  # type: ignore[attr-defined]
    return call
