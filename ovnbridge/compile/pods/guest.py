"""Finds the guest's card behind a launcher's interface, and reports settings that leave a guest unreachable.

**The problem.** KubeVirt gives a running instance a new attachment at once, and applies it with the next migration. The
source launcher keeps the old one meanwhile, and the guest's card keeps its MAC address throughout.

**The invariant.** A card is known by its name in the machine, from which KubeVirt derives the name of the launcher's
interface. Each port of a card has the card's MAC address.

**Example.** The card `second` changes from `red` to `blue`. The source's port in `red` stays a guest's port, and the
target's new port in `blue` gets its MAC address.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator

from ovnbridge.compile.lease import own_lease
from ovnbridge.compile.options import options
from ovnbridge.compile.pods.migration import created_as_target, placement
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.workloads.holder import is_allocated, launchers, virtual_machine
from ovnbridge.compile.workloads.networks import Net, pod_nets
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Event, Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.former import former_names
from ovnbridge.model.crd.address import IP
from ovnbridge.model.kube import Pod
from ovnbridge.model.kubevirt import GuestInterface, GuestNetwork, VirtualMachineInstance
from ovnbridge.model.names import annotation, port_name
from ovnbridge.model.resource import VIRTUAL_MACHINE_INSTANCE


def interface_in(instance: VirtualMachineInstance | None, net: Net) -> GuestInterface:
    """Return the guest's interface in one of its launcher's networks, or an empty one."""
    if instance is None:
        return GuestInterface()
    name = _card_name(instance, net)
    interfaces = instance.spec.domain.devices.interfaces or ()
    return next((interface for interface in interfaces if interface.name == name), GuestInterface())


def _card_name(instance: VirtualMachineInstance, net: Net) -> str | None:
    """A machine that an old KubeVirt has started numbers its secondary interfaces, and the attachment tells more."""
    declared = instance.spec.networks or ()
    by_name = [network for network in declared if _pod_interface(network) == net.interface]
    by_attachment = [one for one in declared if _attachment(one, instance.metadata.namespace) == net.attachment]
    secondary = filter(_pod_interface, declared)
    by_number = [network for number, network in enumerate(secondary, 1) if f"net{number}" == net.interface]
    alone = by_attachment if len(by_attachment) == 1 else []
    candidates = (*by_name, *alone, *by_number) if net.interface else (*alone, *by_name)
    return candidates[0].name if candidates else None


def _attachment(network: GuestNetwork, namespace: str) -> str | None:
    """Return `Net.attachment` for a network of an instance, or None for an unknown type of network."""
    if network.multus is None:
        return "" if network.pod is not None else None
    own_namespace, _, name = network.multus.network_name.rpartition("/")
    return f"{name}.{own_namespace or namespace}"


def _pod_interface(network: GuestNetwork) -> str:
    """Return the interface name that KubeVirt requests from Multus. It requests none for the default network."""
    if network.multus is None or network.multus.default:
        return ""
    return "pod" + hashlib.sha256(network.name.encode()).hexdigest()[:11]


def _is_managed_tap(interface: GuestInterface) -> bool:
    """Return whether the binding plug-in has the name under which KubeVirt's manual registers `managedTap`."""
    return interface.binding is not None and interface.binding.name.lower() == "managedtap"


def _is_bridged(interface: GuestInterface) -> bool:
    has_plugin = interface.binding is not None and interface.binding.name != "passt"
    return has_plugin or interface.bridge is not None


def has_bridged_guest(reader: Reader, pod: Pod, net: Net) -> bool:
    """Return whether a pod runs a guest whose own frames reach the network."""
    name = virtual_machine(pod)
    instance = reader.get(VirtualMachineInstance, f"{pod.metadata.namespace}/{name}") if name else None
    return instance is not None and _is_bridged(interface_in(instance, net))


@memoised
def mac_in(reader: Reader, machine: str, net: Net) -> str:
    """Return the MAC address that a guest's spec sets for a network, or "".

    For the default network, KubeVirt copies it to no annotation. With the bindings `masquerade` and `passt`, it never
    leaves the pod.
    """
    interface = interface_in(reader.get(VirtualMachineInstance, machine), net)
    if not _is_bridged(interface):
        return ""
    return interface.mac_address.lower().replace("-", ":")


def carried_lease(reader: Reader, target: Pod, net: Net) -> IP | None:
    """Return the IP object that the card behind a target's interface has in the launcher where the guest runs."""
    instance = reader.get(VirtualMachineInstance, f"{target.metadata.namespace}/{virtual_machine(target)}")
    card = interface_in(instance, net)
    if instance is None or not created_as_target(target) or not _is_bridged(card):
        return None
    return next((lease for other, lease in leases(reader, instance) if interface_in(instance, other) == card), None)


def _warnings(reader: Reader, key: str) -> Iterator[Item]:
    instance = reader.get(VirtualMachineInstance, key)
    if instance is None:
        return
    if not options(reader).keep_vm_ip:
        if any(map(created_as_target, launchers(reader, key))):
            message = "the target pod of a migration cannot get the machine's address"
            yield _warning(key, "AddressNotKept", f"{message}: start the controller with --keep-vm-ip=true")
        return
    for net, lease in leases(reader, instance):
        yield from _network_warnings(reader, instance, net, lease)


def leases(reader: Reader, instance: VirtualMachineInstance) -> Iterator[tuple[Net, IP]]:
    """Yield each OVN network in which a running machine has an address."""
    meta = instance.metadata
    placed_launchers = reader.query(placement, meta.key)
    launcher = reader.get(Pod, placed_launchers[0].key) if placed_launchers else None
    if launcher is None:
        return
    nets, _ = pod_nets(reader, launcher)
    for net in nets:
        if net.is_ovn and is_allocated(launcher, net.provider):
            port = port_name(meta.name, meta.namespace, net.provider)
            if lease := own_lease(reader, port, meta.namespace, meta.name):
                yield net, lease


def _network_warnings(reader: Reader, instance: VirtualMachineInstance, net: Net, lease: IP) -> Iterator[Event]:
    meta = instance.metadata
    mac = _reported_mac(instance, net) or reader.query(mac_in, meta.key, net)
    if mac and mac != lease.spec.mac_address.lower():
        message = f"the guest has MAC address {mac}, but OVN delivers its packets to {lease.spec.mac_address}"
        advice = f"remove annotation {annotation('mac_address', net.provider)} if it is set, and restart the machine"
        yield _warning(meta.key, "MACAddressMismatch", f"{message}: {advice}")
    view = reader.query(subnet_view, lease.spec.subnet)
    if view is None or view.enable_dhcp or not _is_managed_tap(interface_in(instance, net)):
        return
    option_keys = (annotation("dhcp-v4-options", net.provider), annotation("dhcp-v6-options", net.provider))
    if not any(map(meta.annotation, option_keys)):
        message = f"no DHCP server answers a guest with the binding managedTap in subnet {view.name}"
        yield _warning(meta.key, "DHCPDisabled", f"{message}: set spec.enableDHCP of the Subnet")


def _reported_mac(instance: VirtualMachineInstance, net: Net) -> str:
    card = interface_in(instance, net)
    reported = (status.mac for status in instance.status.interfaces or () if status.name == card.name)
    return next(reported, "").lower() if _is_bridged(card) else ""


def _warning(key: str, reason: str, message: str) -> Event:
    return Event("VirtualMachineInstance", key, "Warning", reason, message)


FEATURE = Feature(
    name="guest",
    kinds=(Kind(VIRTUAL_MACHINE_INSTANCE, VirtualMachineInstance, optional=True),),
    units=(Unit("guest", "VirtualMachineInstance", _warnings),),
)


former_names(__name__, guest_mac="ovnbridge.compat.unused:guest_mac")
