"""The table of Kube-OVN's settings that ovnbridge accepts and does not implement, wholly or in part.

`settings.py` logs a warning for each flag in it. `compile/unsupported.py` emits an event and sets a condition for each
object. `plan` and `doctor` list both. A change that implements a setting deletes its entry here and its row in
`docs/reference/unsupported.md`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple, Protocol

from ovnbridge.model.evpn import EVPN
from ovnbridge.model.names import ROUTER_NODES, annotation

REASON: Final = "NotSupported"
"""Reason of the event and of the condition."""
CONDITION: Final = "Supported"
"""Type of the condition. An object has it, with status False, only while an entry applies to the object."""


class Context(Protocol):
    """The cluster state that an entry's `applies` function can query."""

    def is_default_vpc(self, name: str) -> bool:
        """Return whether this is the name of the default VPC."""

    def lacks_bfd(self, vpc: str) -> bool:
        """Return whether a custom VPC exists and has no `enableBfd`."""

    def is_external_vpc(self, name: str) -> bool:
        """Return whether this Vpc only mirrors a router of another program."""

    def has_load_balancers(self, subnet: str) -> bool:
        """Return whether OVN balances Services on the switch of this subnet."""

    def has_unhashed_routes(self, vpc: Any) -> bool:
        """Return whether the Vpc has ECMP static routes and OVN cannot hash them by source address."""

    def hides_destinations(self, vpc: Any) -> bool:
        """Return whether a source route of the Vpc captures packets that a destination route should get."""

    def lacks_evpn(self) -> bool:
        """Return whether OVN is too old to join a VPC or a subnet to an EVPN fabric."""

    def runs_kube_ovn_pods(self, gateway: Any) -> bool:
        """Return whether a VpcEgressGateway still has the Deployment that Kube-OVN created."""

    def image(self) -> str:
        """Return the controller's flag `--image`."""

    def ignores_local_policy(self) -> bool:
        """Return whether the controller runs with `--service-topology=off`."""


class Setting(NamedTuple):
    """A kind, field, annotation or label of objects that has no effect, or not its full effect.

    `name` is what users write. `applies` receives the object and a `Context`. For the kinds in `NUMEROUS` it receives
    None instead of a `Context`. `advisory`: the outcome depends on the physical network and is correct on most. Only
    `plan` and `doctor` report such an entry.
    """

    kind: str
    name: str
    effect: str
    advice: str
    applies: Callable[[Any, Any], object] = lambda _, __: True
    advisory: bool = False

    @property
    def message(self) -> str:
        """The text of the event and of the condition."""
        return f"{self.name}: {self.effect}. {self.advice}."


class FlagSetting(NamedTuple):
    """Flags of one role that have no effect, or not their full effect.

    The role accepts them even if it does not declare them. `read`: the role reads the flags, so `--help` lists them
    among those with an effect.
    """

    role: str
    names: tuple[str, ...]
    effect: str
    advice: str = "Remove the flag"
    read: bool = False


NUMEROUS: Final = frozenset({"Pod", "IP", "Node"})
"""Kinds whose entries are evaluated in an index, so that a cluster without such settings runs no unit for them."""

_PATCHED: Final = "only Kube-OVN's patched OVN reads this option"
_UNUSED: Final = "nothing reads this field"


def _has_activation_strategy(pod: Any, _: None) -> bool:
    found = pod.metadata.annotations
    return bool(found) and any(key.endswith(".kubernetes.io/activation_strategy") and found[key] for key in found)


def has_replicas_of_kube_ovn(gateway: Any) -> bool:
    """Return whether a VpcNatGateway has the status of Kube-OVN's Deployment, which runs several replicas."""
    return bool(gateway.spec.replicas > 1 and gateway.status.workload.kind == "Deployment")


def _has_unused_nat_settings(config: Any, _: Any) -> bool:
    used = {"image", "natGwNamePrefix", "nodeSelector"}
    return config.metadata.name == "ovn-vpc-nat-config" and not used.issuperset(config.data or ())


def _configures_router(spec: Any) -> bool:
    return bool(
        spec.static_routes or spec.policy_routes or spec.vpc_peerings or spec.enable_external or spec.enable_bfd
    )


def _routed_underlay(subnet: Any) -> bool:
    return bool(subnet.spec.vlan and (subnet.spec.u2o_interconnection or subnet.spec.logical_gateway))


SETTINGS: Final = (
    # NAT gateways
    Setting(
        "VpcNatGateway",
        "spec.replicas",
        "a gateway has at most two pods, one of them active",
        "Set it to 2, and create several gateways for more throughput",
        lambda gateway, _: gateway.spec.replicas > 2,
    ),
    Setting(
        "VpcNatGateway",
        "status.workload",
        "the replicas of Kube-OVN's Deployment keep running, without failover and without rule changes",
        "Delete the Deployment at a quiet time, so that the controller creates its own pods",
        lambda gateway, _: has_replicas_of_kube_ovn(gateway),
    ),
    Setting(
        "VpcNatGateway",
        "spec.bfd",
        "a single pod has no other replica to exchange heartbeats with",
        "Set replicas to 2, or remove the field",
        lambda gateway, _: gateway.spec.bfd.enabled and gateway.spec.replicas == 1,
    ),
    Setting(
        "VpcNatGateway",
        "spec.bgpSpeaker.extraArgs",
        "only a pod that Kube-OVN created passes them to its speaker",
        "Remove the field",
        lambda gateway, _: gateway.spec.bgp_speaker.enabled and gateway.spec.bgp_speaker.extra_args,
    ),
    Setting(
        "ConfigMap",
        "ovn-vpc-nat-config",
        "only image, natGwNamePrefix and nodeSelector are used",
        "Remove the other keys",
        _has_unused_nat_settings,
    ),
    # External gateways
    Setting(
        "Vpc",
        "spec.enableBfd",
        "the default VPC gets no BFD session",
        "Remove the field",
        lambda vpc, c: vpc.spec.enable_bfd and c.is_default_vpc(vpc.metadata.name),
    ),
    Setting(
        "Subnet",
        "spec.enableEcmp",
        "a custom VPC without enableBfd has no ECMP routes to gateway nodes",
        "Set enableExternal and enableBfd on the Vpc",
        lambda subnet, c: subnet.spec.enable_ecmp and c.lacks_bfd(subnet.spec.vpc),
    ),
    # Egress gateways
    Setting(
        "VpcEgressGateway",
        "spec.bfd",
        "Kube-OVN's pods keep running, and no replica takes over from one that fails",
        "Delete the gateway's Deployment at a quiet time, so that the controller creates its own",
        lambda gateway, c: gateway.spec.bfd.enabled and c.runs_kube_ovn_pods(gateway),
    ),
    Setting(
        "VpcEgressGateway",
        "spec.replicas",
        "the takeover assigns each source to one of Kube-OVN's pods, which ends its translated connections on others",
        "Take over at a quiet time",
        lambda gateway, c: gateway.spec.replicas > 1 and c.runs_kube_ovn_pods(gateway),
        advisory=True,
    ),
    Setting(
        "Vpc",
        "spec.bfdPort",
        "unpatched OVN sends no BFD packets from this port, and egress gateways do not need it",
        "Remove the field: with spec.bfd, the pods of a VpcEgressGateway run BFD with each other",
        lambda vpc, _: vpc.spec.bfd_port is not None and vpc.spec.bfd_port.enabled,
    ),
    # KubeVirt
    Setting(
        "VirtualMachineInstance",
        "kubevirt.io/create-migration-target",
        "a machine that migrates from another namespace or cluster gets a new address and an unblocked port",
        "Migrate within the namespace, or renew the guest's address afterwards",
        lambda instance, _: instance.metadata.annotation("kubevirt.io/create-migration-target"),
    ),
    Setting(
        "Pod",
        annotation("activation_strategy"),
        "it only skips the gateway check, and the port gets no activation strategy",
        "Remove the annotation",
        _has_activation_strategy,
    ),
    # Other programs
    Setting(
        "Vpc",
        annotation("vpc_external"),
        "another program owns the router, so the routes, peerings and external subnets of the spec have no effect",
        "Configure them in that program",
        lambda vpc, c: _configures_router(vpc.spec) and c.is_external_vpc(vpc.metadata.name),
    ),
    Setting(
        "Subnet",
        "spec.enableExternalLBAddress",
        "the subnet has no spec.vlan, and only an underlay subnet has a provider bridge",
        "Remove the field",
        lambda subnet, _: subnet.spec.enable_external_lb_address and not subnet.spec.vlan,
    ),
    # Behaviour of Kube-OVN's patched OVN
    Setting(
        "Subnet",
        "spec.u2oInterconnection or spec.logicalGateway",
        "every node sends frames with the router's MAC address into the VLAN",
        f"If the physical switches block an address that moves, set the annotation {ROUTER_NODES}",
        lambda subnet, _: _routed_underlay(subnet) and not subnet.metadata.annotation(ROUTER_NODES),
    ),
    Setting(
        "Subnet",
        "spec.vlan",
        "packets to a Service go through the physical gateway, even if the backend is in this subnet",
        "Check that the gateway routes packets back into the VLAN",
        lambda subnet, c: (
            subnet.spec.vlan and not _routed_underlay(subnet) and c.has_load_balancers(subnet.metadata.name)
        ),
        advisory=True,
    ),
    Setting(
        "Vpc",
        "several next hops in spec.staticRoutes",
        "this OVN can move a connection to another next hop at a TCP retransmission",
        "Upgrade to OVN 25.03, or use spec.policyRoutes",
        lambda vpc, c: c.has_unhashed_routes(vpc),
    ),
    Setting(
        "Vpc",
        "policySrc in spec.staticRoutes",
        "unpatched OVN prefers the route to subnets and routes with a shorter prefix, which its sources cannot reach",
        "Use spec.policyRoutes instead",
        lambda vpc, c: c.hides_destinations(vpc),
    ),
    *(
        Setting(
            kind,
            EVPN,
            "this OVN cannot join an EVPN fabric",
            "Upgrade to OVN 26.03",
            lambda value, c: value.metadata.annotation(EVPN) and c.lacks_evpn(),
        )
        for kind in ("Vpc", "Subnet")
    ),
    Setting(
        "Service",
        "spec.internalTrafficPolicy",
        "pods reach the endpoints of all nodes, because the controller runs with --service-topology=off",
        "Set that flag to local or all",
        lambda service, c: service.spec.internal_traffic_policy == "Local" and c.ignores_local_policy(),
    ),
    Setting(
        "NB_Global",
        "options:bcast_arp_req_flood",
        _PATCHED,
        "Remove the option",
        lambda options, _: "bcast_arp_req_flood" in options,
        advisory=True,
    ),
    # Fields that Kube-OVN hardly uses either
    Setting(
        "Vpc",
        "spec.staticRoutes.ecmpMode",
        "only a route with a bfdId gets symmetric replies",
        "Set bfdId, or remove the field",
        lambda vpc, _: any(route.ecmp_mode and not route.bfd_id for route in vpc.spec.static_routes),
    ),
    Setting("IP", "spec.attachSubnets", _UNUSED, "Remove the field", lambda ip, _: ip.spec.attach_subnets),
    Setting("IP", "spec.attachIps", _UNUSED, "Remove the field", lambda ip, _: ip.spec.attach_ips),
    Setting("IP", "spec.attachMacs", _UNUSED, "Remove the field", lambda ip, _: ip.spec.attach_macs),
    Setting("IP", "spec.containerID", _UNUSED, "Remove the field", lambda ip, _: ip.spec.container_id),
    Setting("Vip", "spec.attachSubnets", _UNUSED, "Remove the field", lambda vip, _: vip.spec.attach_subnets),
)

_ASKED: Final = "the role finds the daemons through its other flags"
_DATABASE_FLAGS: Final = ("name", "socket.remote", "file.pid.path", "port.default", "port.ssl", "port.raft")
_VSWITCH_FLAGS: Final = ("database.vswitch.name", "database.vswitch.file.pid.path")

FLAGS: Final = (
    FlagSetting("controller", ("frr-image",), "egress gateways run the FRR of their own image"),
    FlagSetting(
        "controller",
        ("ls-dnat-mod-dl-dst",),
        f"{_PATCHED}; packets from an underlay pod to a Service go through the physical gateway",
        "Check that the gateway routes packets back into the VLAN",
        read=True,
    ),
    FlagSetting(
        "controller",
        ("ls-ct-skip-dst-lport-ips", "skip-conntrack-dst-cidrs"),
        f"{_PATCHED}; the connections are tracked",
        "Size nf_conntrack_max for them, or add allow-stateless entries to spec.acls of the Subnet",
        read=True,
    ),
    FlagSetting(
        "controller",
        ("node-local-dns-ip",),
        "queries reach the node's DNS cache, but unpatched OVN tracks their connections",
        "Size nf_conntrack_max for them",
        read=True,
    ),
    FlagSetting(
        "controller",
        ("enable-ovn-lb-prefer-local",),
        _PATCHED,
        "Set a traffic policy or trafficDistribution on the Service instead",
        read=True,
    ),
    FlagSetting(
        "cni",
        ("external-gateway-config-ns", "external-gateway-switch"),
        "the controller configures the gateway nodes, and its flag of this name applies",
    ),
    FlagSetting("speaker", ("grpc-host", "grpc-port"), "the speaker has no gRPC API", "Use vtysh instead of gobgp"),
    FlagSetting("pinger", ("ovs.poll-interval",), "the pinger queries the daemons at each scrape"),
    FlagSetting(
        "pinger", (*_VSWITCH_FLAGS, "database.vswitch.file.system.id.path", "service.vswitchd.file.pid.path"), _ASKED
    ),
    FlagSetting("monitor", ("ovs.timeout",), "the timeout is fixed"),
    FlagSetting(
        "monitor",
        (
            *_VSWITCH_FLAGS,
            *(f"database.vswitch.file.{name}.path" for name in ("data", "log", "system.id")),
            "database.vswitch.socket.remote",
            "service.vswitchd.file.log.path",
            "service.vswitchd.file.pid.path",
        ),
        "the monitor does not query Open vSwitch",
    ),
    FlagSetting(
        "monitor",
        (
            *(f"database.{side}bound.{name}" for side in ("north", "south") for name in _DATABASE_FLAGS),
            "service.ovn.northd.file.pid.path",
        ),
        _ASKED,
    ),
    FlagSetting(
        "ic-controller",
        ("ovn-timeout", "ovsdb-con-timeout", "ovsdb-con-maxretry", "ovsdb-inactivity-timeout"),
        "the timeouts are fixed",
    ),
    FlagSetting("ic-controller", ("node-switch", "node-switch-cidr"), "this role does not use the join subnet"),
)


def flags_of(role: str) -> dict[str, FlagSetting]:
    """Return the entries of a role by flag name. The webhook accepts the controller's flags."""
    role = "controller" if role == "webhook" else role
    return {name: entry for entry in FLAGS if entry.role == role for name in entry.names}
