"""What a check reports."""

from __future__ import annotations

import enum
from dataclasses import dataclass

from tests.combinations.expectations import Probe
from tests.combinations.steps import Fault


class Symptom(enum.StrEnum):
    """Each begins with the name of its check."""

    ARRIVED = "isolation: a packet arrives where it must not"
    PRIVATE_ADDRESS_OUTSIDE = "isolation: a private address appears on the physical network"
    TENANT_POD_CONNECTED = "isolation: a pod gets what its namespace has no grant for"
    UNANSWERED = "no side effects: an allowed connection fails"
    WRONG_SOURCE = "no side effects: the server sees another source address"
    FULL_SIZE_LOST = "no side effects: a full-size packet is lost without an ICMP error"
    CONNECTION_BROKEN = "open connections: an allowed connection stops"
    CONNECTION_CONTINUES = "open connections: a denied connection continues"
    NO_RECOVERY = "recovery: an allowed connection fails after a fault"
    DAEMON_EXITED = "recovery: a daemon exits"
    NOT_CONVERGED = "truth: the cluster does not reach the state of its objects"
    LOSER_IS_READY = "truth: a rule that is not in force is ready"
    DOCTOR_DISAGREES = "truth: doctor reports a fault that is none"
    TRACE_DISAGREES = "truth: trace and the packets disagree"
    VALID_OBJECT_REJECTED = "truth: the webhook rejects a valid object"
    TENANT_POD_ADMITTED = "truth: the webhook admits a pod that the controller refuses"
    OVN_COMPLAINS = "truth: OVN logs a defect"
    TRAFFIC_LOST = "independence: other objects stop a connection"
    TRAFFIC_GAINED = "independence: other objects let a packet arrive"
    STATUS_CHANGED = "independence: other objects change a status"
    LAYOUTS_DIFFER = "layouts: a packet arrives in only one"
    ROWS_DIFFER = "no drift: NB differs after objects are created and deleted"
    AMBIGUOUS_NEIGHBOUR = "neighbours: several MAC addresses answer for one address"


@dataclass(frozen=True)
class Violation:
    symptom: Symptom
    subject: str
    """The features that the packet crosses, or the kind of the object. It is the same in every cluster."""
    detail: str = ""
    probe: Probe | None = None
    fault: Fault | None = None
    """The fault of the step in which an open connection stopped."""
    impossible_mtu: int | None = None
    """The MTU of an ICMPv6 error that the sender of a lost datagram got, and could not use."""
    request_arrived: bool = False
    """Whether only the reply of an unanswered probe was lost."""

    @property
    def signature(self):
        """Violations with one signature are reported and reduced as one failure."""
        return f"{self.symptom} ({self.subject})"


class CannotContinue(Exception):
    """A violation after which the cluster's state is unknown."""

    def __init__(self, violation):
        super().__init__(f"{violation.signature}: {violation.detail}")
        self.violation = violation
