"""KubeVirt's kinds, with only the fields that networking depends on."""

from __future__ import annotations

from ovnbridge.model.kube import NodeCondition, PodTemplate, Struct
from ovnbridge.model.meta import ObjectMeta


class _MachineSpec(Struct, frozen=True, kw_only=True):
    """`spec` of a VirtualMachine."""

    template: PodTemplate | None = None


class VirtualMachine(Struct, frozen=True, kw_only=True):
    """A KubeVirt VirtualMachine, which keeps its addresses while it is stopped."""

    metadata: ObjectMeta
    spec: _MachineSpec = _MachineSpec()


class Present(Struct, frozen=True, kw_only=True):
    """An object of which only the presence matters."""


class BindingPlugin(Struct, frozen=True, kw_only=True):
    """`interfaces[].binding`."""

    name: str = ""


class GuestInterface(Struct, frozen=True, kw_only=True):
    """`spec.domain.devices.interfaces[]` of a VirtualMachineInstance."""

    name: str = ""
    mac_address: str = ""
    bridge: Present | None = None
    binding: BindingPlugin | None = None


class GuestDevices(Struct, frozen=True, kw_only=True):
    """`spec.domain.devices`."""

    interfaces: tuple[GuestInterface, ...] | None = None


class GuestDomain(Struct, frozen=True, kw_only=True):
    """`spec.domain`."""

    devices: GuestDevices = GuestDevices()


class _MultusNetwork(Struct, frozen=True, kw_only=True):
    """`spec.networks[].multus`. With `default`, the attachment replaces the pod network."""

    network_name: str = ""
    default: bool = False


class GuestNetwork(Struct, frozen=True, kw_only=True):
    """`spec.networks[]`. `pod` marks the pod network."""

    name: str = ""
    pod: Present | None = None
    multus: _MultusNetwork | None = None


class InstanceSpec(Struct, frozen=True, kw_only=True):
    """`spec` of a VirtualMachineInstance."""

    domain: GuestDomain = GuestDomain()
    networks: tuple[GuestNetwork, ...] | None = None
    hostname: str = ""
    readiness_probe: Present | None = None


class MigrationState(Struct, frozen=True, kw_only=True):
    """`status.migrationState`. It describes the previous migration until the next one's target pod is ready."""

    migration_uid: str = ""
    source_node: str = ""
    target_node: str = ""
    target_node_domain_ready_timestamp: str | None = None
    failed: bool = False


class InterfaceStatus(Struct, frozen=True, kw_only=True):
    """`status.interfaces[]` of a VirtualMachineInstance. A link that only the guest's agent knows has no name."""

    name: str = ""
    mac: str = ""


class InstanceStatus(Struct, frozen=True, kw_only=True):
    """`status` of a VirtualMachineInstance."""

    node_name: str = ""
    migration_state: MigrationState | None = None
    phase: str = ""
    conditions: tuple[NodeCondition, ...] | None = None
    interfaces: tuple[InterfaceStatus, ...] | None = None


class VirtualMachineInstance(Struct, frozen=True, kw_only=True):
    """A KubeVirt VirtualMachineInstance: a running virtual machine."""

    metadata: ObjectMeta
    spec: InstanceSpec = InstanceSpec()
    status: InstanceStatus = InstanceStatus()
