"""PublicAddress and TenantVPN, with which a namespace orders ways from the outside into its TenantNetwork."""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from ovnbridge.model.crd.base import Conditions, Int32, Object, ObjectSchema, Status, Value, doc, names, typed
from ovnbridge.model.crd.cel import ADDRESS_LENGTH, PAIR_LENGTH
from ovnbridge.model.crd.tenant import DNS_LABEL, MAX_NETWORK_NAME_LENGTH

POD: Final = "Pod"
VIRTUAL_MACHINE: Final = "VirtualMachine"
PROTOCOLS: Final = ("TCP", "UDP", "SCTP")
WIREGUARD_KEY: Final = "[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]="
"""32 bytes in Base64."""
MAX_PORTS: Final = 32
MAX_VPN_PEERS: Final = 128
MAX_SITE_CIDRS: Final = 64
DEFAULT_CLIENT_CIDR: Final = "100.66.0.0/24,fd00:100:66::/112"

_NetworkName = Annotated[
    str,
    doc(
        "The namespace's TenantNetwork; its primary one when absent. It cannot change once there is an address.",
        pattern=f"^{DNS_LABEL}$",
        maxLength=MAX_NETWORK_NAME_LENGTH,
    ),
]


class PublicTarget(Value, frozen=True, kw_only=True):
    """A workload of the same namespace."""

    kind: Annotated[str, doc("Its kind.", defaulted=True, enum=[POD, VIRTUAL_MACHINE])] = POD
    name: Annotated[str, doc("Its name.", required=True, minLength=1, maxLength=253)] = ""


class PublicPort(Value, frozen=True, kw_only=True):
    """One port of a public address."""

    port: Annotated[Int32, doc("The port that clients use.", required=True, minimum=1, maximum=65535)] = 0
    target_port: Annotated[Int32, doc("The target's port; the same when absent.", minimum=1, maximum=65535)] = 0
    protocol: Annotated[str, doc("The protocol.", defaulted=True, enum=list(PROTOCOLS))] = "TCP"


class PublicAddressSpec(Value, frozen=True, kw_only=True):
    """Where the address leads."""

    network: _NetworkName = ""
    target: Annotated[
        PublicTarget | None, doc("The pod or virtual machine. Without it, the address is only reserved.")
    ] = None
    ports: Annotated[
        tuple[PublicPort, ...],
        doc(
            "The ports that lead to the target. When absent, all do, and the target's own connections to the outside "
            "leave with the address.",
            list_type="map",
            map_keys=("port", "protocol"),
            maxItems=MAX_PORTS,
        ),
    ] = ()


class PublicAddressStatus(Status, frozen=True, kw_only=True):
    """The observed state of a public address."""

    conditions: Annotated[Conditions, doc("Conditions of the address.")] = ()
    addresses: Annotated[tuple[str, ...], doc("The address of each family.")] = ()
    target_addresses: Annotated[tuple[str, ...], doc("The target's addresses in the network.")] = ()


class PublicAddress(Object, frozen=True, kw_only=True):
    """An address outside the cluster that leads to a pod or a virtual machine of a TenantNetwork."""

    spec: PublicAddressSpec = PublicAddressSpec()
    status: PublicAddressStatus = PublicAddressStatus()


class VpnPeer(Value, frozen=True, kw_only=True):
    """A laptop, or the router of a site."""

    name: Annotated[str, doc("Name within the VPN.", required=True, pattern=f"^{DNS_LABEL}$", maxLength=63)] = ""
    public_key: Annotated[
        str, doc("Its WireGuard key, as `wg pubkey` prints it.", required=True, pattern=f"^{WIREGUARD_KEY}$")
    ] = ""
    cidrs: Annotated[
        tuple[Annotated[str, typed(maxLength=ADDRESS_LENGTH)], ...],
        doc("The networks behind a site's router.", list_type="set", maxItems=16),
    ] = ()


class TenantVPNSpec(Value, frozen=True, kw_only=True, rename=names(client_cidr="clientCIDR")):
    """Who may connect."""

    network: _NetworkName = ""
    port: Annotated[Int32, doc("The gateway's UDP port.", defaulted=True, minimum=1, maximum=65535)] = 51820
    client_cidr: Annotated[
        str,
        doc(
            "The range of the peers' own addresses, or one of each family separated by a comma. When absent, it is "
            "100.66.0.0/24 and fd00:100:66::/112, in the network's families.",
            maxLength=PAIR_LENGTH,
        ),
    ] = ""
    peers: Annotated[
        tuple[VpnPeer, ...], doc("The peers.", list_type="map", map_keys=("name",), maxItems=MAX_VPN_PEERS)
    ] = ()


class VpnPeerStatus(Status, frozen=True, kw_only=True):
    """The observed state of one peer."""

    name: Annotated[str, doc("Name within the VPN.")] = ""
    public_key: Annotated[str, doc("The key that the gateway accepts.")] = ""
    addresses: Annotated[tuple[str, ...], doc("Its own address of each family.")] = ()
    last_handshake: Annotated[str, doc("The time of its last handshake, in RFC 3339. It can be 30 s late.")] = ""


class TenantVPNStatus(Status, frozen=True, kw_only=True):
    """The observed state of a VPN, with all that a client's configuration needs."""

    conditions: Annotated[Conditions, doc("Conditions of the VPN.")] = ()
    endpoints: Annotated[tuple[str, ...], doc("The gateway's public address of each family, with its port.")] = ()
    public_key: Annotated[str, doc("The gateway's key.")] = ""
    routes: Annotated[tuple[str, ...], doc("The CIDRs that a client sends through the tunnel.")] = ()
    dns: Annotated[tuple[str, ...], doc("The cluster's name servers, and then the domains to search.")] = ()
    mtu: Annotated[Int32, doc("The MTU of the tunnel.")] = 0
    peers: Annotated[tuple[VpnPeerStatus, ...], doc("The peers that may connect.")] = ()


class TenantVPN(Object, frozen=True, kw_only=True):
    """A WireGuard gateway through which laptops and sites reach a TenantNetwork."""

    schema: ClassVar[ObjectSchema] = ObjectSchema(required=("spec",))

    spec: TenantVPNSpec = TenantVPNSpec()
    status: TenantVPNStatus = TenantVPNStatus()
