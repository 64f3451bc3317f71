"""Keeps one tenant's changes from occupying ovn-northd.

**The problem.** For some changes, such as a new switch, ovn-northd recomputes the logical flows of the whole cluster.
Among 1,000 tenants that takes seconds, and every new pod waits meanwhile. A tenant can repeat such a change at will.

**The invariant.** A tenant's costly change is compiled only in a batch, and batches take a bounded share of
ovn-northd's time. The change waits as an object, before it has rows. So NB always has the complete rows of a valid
state, and no pod, endpoint or policy queues behind it. A revocation never waits, and the deletion of a network starts
a batch at once. Both delay the tenant's next batch, by a bounded time.

**Example.** A recompute takes 2 s. The tenant a adds a subnet, which starts a batch at once. The committer pauses until
the subnet's objects are complete, and writes their rows in one transaction. Then a removes the subnet, and b and c each
add one. b and c share the next batch, 6 s later. a has used its part, and waits 24 s.

- `costly` says which changes of objects need a recompute. tests/cluster/test_recomputes.py checks it against OVN.
- `budget` computes who may start a batch when, and `batches` runs them.
- `waiting_rows` leaves a few rows of Services and policies to a batch.
"""
