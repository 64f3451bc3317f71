"""Reads the guest's MAC address from a VirtualMachineInstance, and reports settings that leave a guest unreachable."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.compile.lease import own_lease
from ovnbridge.compile.options import options
from ovnbridge.compile.pods.migration import created_as_target
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.workloads.sticky import launchers
from ovnbridge.engine.engine import Reader, Unit
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Event, Item
from ovnbridge.model.kube import GuestInterface, VirtualMachineInstance
from ovnbridge.model.names import annotation, port_name
from ovnbridge.model.resource import VIRTUAL_MACHINE_INSTANCE


def _pod_interface(instance: VirtualMachineInstance | None) -> GuestInterface:
    """Return the guest's interface in the pod network, or an empty one."""
    if instance is None:
        return GuestInterface()
    names = {network.name for network in instance.spec.networks or () if network.pod is not None}
    return next((one for one in instance.spec.domain.devices.interfaces or () if one.name in names), GuestInterface())


def _is_managed_tap(interface: GuestInterface) -> bool:
    """Return whether the binding plug-in has the name under which KubeVirt's manual registers `managedTap`."""
    return interface.binding is not None and interface.binding.name.lower() == "managedtap"


def guest_mac(reader: Reader, machine: str) -> str:
    """Return the MAC address that a guest's spec sets for the pod network, or "". Memoised query.

    KubeVirt copies it to no annotation. With the bindings `masquerade` and `passt`, it never leaves the pod.
    """
    interface = _pod_interface(reader.get(VirtualMachineInstance, machine))
    plugin = interface.binding is not None and interface.binding.name != "passt"
    return interface.mac_address.lower().replace("-", ":") if plugin or interface.bridge is not None else ""


def _warnings(reader: Reader, key: str) -> Iterator[Item]:
    instance = reader.get(VirtualMachineInstance, key)
    if instance is None:
        return

    def warning(reason: str, message: str) -> Event:
        return Event("VirtualMachineInstance", key, "Warning", reason, message)

    meta = instance.metadata
    if not options(reader).keep_vm_ip:
        if any(map(created_as_target, launchers(reader, key))):
            message = "the target pod of a migration cannot get the machine's address"
            yield warning("AddressNotKept", f"{message}: start the controller with --keep-vm-ip=true")
        return
    lease = own_lease(reader, port_name(meta.name, meta.namespace), meta.namespace, meta.name)
    if lease is None:
        return
    mac = reader.query(guest_mac, key)
    if mac and mac != lease.spec.mac_address.lower():
        message = f"the guest has MAC address {mac}, but OVN delivers its packets to {lease.spec.mac_address}"
        advice = f"set macAddress, or annotation {annotation('mac_address')}, to the other and restart the machine"
        yield warning("MACAddressMismatch", f"{message}: {advice}")
    view = reader.query(subnet_view, lease.spec.subnet)
    own_options = meta.annotation(annotation("dhcp-v4-options")) or meta.annotation(annotation("dhcp-v6-options"))
    if _is_managed_tap(_pod_interface(instance)) and view is not None and not (view.enable_dhcp or own_options):
        message = f"no DHCP server answers a guest with the binding managedTap in subnet {view.name}"
        yield warning("DHCPDisabled", f"{message}: set spec.enableDHCP of the Subnet")


FEATURE = Feature(
    name="guest",
    kinds=(Kind(VIRTUAL_MACHINE_INSTANCE, VirtualMachineInstance, optional=True),),
    units=(Unit("guest", "VirtualMachineInstance", _warnings),),
)
