"""Moves a VPC's external port to a gateway chassis that reaches the external gateway.

    state     event                                      next      why
    --------  -----------------------------------------  --------  ------------------------------------------------
    IDLE      a route refers to the session              TRYING    the session starts as `down`
    TRYING    the session comes up                       UP        this chassis reaches the gateway
    TRYING    timeout                                    TRYING    the chassis goes last, so that the port moves
    TRYING    timeout, and the chassis was already last  RESET     the `down` may be that of an earlier chassis
    TRYING    the same, and the port has one chassis     WITHDRAW  SB may have lost the `up`
    UP        the session goes down                      TRYING    the chassis goes last, so that the port moves
    UP        OVN moves the port                         RESET     the row still has the old chassis' `up`
    RESET     timeout, and the status is `admin_down`    VERIFY    the session can start again from `down`
    RESET     timeout with another status                TRYING    another program's route refers to the session
    VERIFY    the session comes up                       UP        this chassis reaches the gateway
    VERIFY    OVN moves the port                         RESET     the next status could be that of either chassis
    VERIFY    timeout, the chassis' first failure        VERIFY    the chassis goes last; the routes keep forwarding
    VERIFY    timeout, a further failure                 TRYING    the routes depend on the session again
    WITHDRAW  timeout                                    WAIT      ovn-controller has forgotten the session
    WAIT      the session comes up                       UP        the chassis reaches the gateway
    WAIT      timeout                                    WITHDRAW  the controller restarts the session again

**The problem.** A port lists its gateway chassis by priority, and OVN binds it to the first one that other nodes can
reach. OVN does not notice when that chassis has lost its uplink. A BFD session between the port and the external
gateway does, so the controller moves a chassis on which the session fails to the end of the list.

**The invariant.** The controller believes a status only if the chassis that has the port wrote it. That takes work,
because ovn-controller writes the status only when its own state changes:

- A chassis that takes the port over and never reaches the gateway leaves its predecessor's `up` in the row. `RESET` and
  `VERIFY` therefore restart the session after a move. Meanwhile the routes forward without it, as the new chassis
  usually works.
- If SB rejects the transaction with an `up`, ovn-controller does not repeat it. With several chassis, the next move
  restarts the session. A single chassis alternates between `WITHDRAW` and `WAIT`, and no route forwards meanwhile.

**Example.** The order is a, b, and the session is UP on a. The uplink of a fails, and the session goes down. The state
is TRYING, the order becomes b, a, and OVN moves the port. The session comes up, so the state is UP on b. The port stays
there when the uplink of a returns, because each move interrupts traffic.

`states.py` is the state machine, and `observed.py` reads its inputs. `controller/session_timers.py` measures the
timeouts. The session's external_ids store the state, so a new leader continues where the last one stopped.
"""

from ovnbridge.former import former_names

former_names(
    __name__,
    MARKS="ovnbridge.compile.vpcs.failover.states:MARKS",
    RESET="ovnbridge.compile.vpcs.failover.states:RESET",
    SESSIONS="ovnbridge.compile.vpcs.failover.states:SESSIONS",
    Session="ovnbridge.compile.vpcs.failover.states:Session",
    TIMED_OUT="ovnbridge.compile.vpcs.failover.states:TIMED_OUT",
    VERIFY="ovnbridge.compile.vpcs.failover.states:VERIFY",
    after="ovnbridge.compile.vpcs.failover.states:next_state",
    is_outage="ovnbridge.compile.vpcs.failover.states:is_outage",
    marks="ovnbridge.compile.vpcs.failover.states:marks",
    ranked="ovnbridge.compile.vpcs.failover.states:ranked",
    session="ovnbridge.compile.vpcs.failover.states:session",
    session_key="ovnbridge.compile.vpcs.failover.states:session_key",
    timeout="ovnbridge.compile.vpcs.failover.states:timeout",
)
