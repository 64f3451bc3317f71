"""An independent oracle of Kube-OVN 1.17, written from a description of its behaviour alone.

It knows nothing of `ovnbridge.compile`. Given the objects that users wrote, and the few things that Kube-OVN draws at
random or by order of events (`drawn.Drawn`: addresses, MAC addresses, active gateways), it computes what a correct,
quiescent Kube-OVN leaves behind:

    world.World ──▶ kube_ovn_objects.reconciled ──▶ objects as Kube-OVN left them ──▶ northbound.rows ──▶ database.*

It is checked against what the real Kube-OVN wrote (`test_oracle_parity.py`), and then checks ovnbridge in random worlds
(`generate.py`, `test_oracle_worlds.py`). Dicts in, rows out; the shortest clear form; nothing incremental.
"""
