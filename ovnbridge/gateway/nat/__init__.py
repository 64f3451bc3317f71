"""The pods of a VpcNatGateway, of which one is active.

The node agent configures them from outside (`agent`). With two replicas or a speaker they also run a program (`pod`).
"""
