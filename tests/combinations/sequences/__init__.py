"""A state machine: it makes one change after the other, while a component is paused and clients keep sending.

One application runs twice, in the default VPC and in a tenant network, and gets the same changes. `model` says what
each state allows, `objects` writes it, `sockets` has the clients and servers, and `machine` compares.
"""
