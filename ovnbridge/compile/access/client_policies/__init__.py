"""Applies a server's ingress policies to the pods of other VPCs that use its Service.

**The problem.** Such a connection passes a node, which replaces its source. The server's ACLs therefore cannot tell
which pod is the client, and the pod's own address would mean nothing in the server's VPC.

**The invariant.** The controller evaluates the server's policies for each such pod (`verdicts`). An ACL at the port of
a denied pod drops its packets for the cluster IP. So every connection of a pod that reaches a node has been checked.
The node sends it on with the TTL 255, and the server's ACLs admit a node's packets that had this TTL. No other client
can imitate that, because the node decrements the TTL of all else that it forwards (as in RFC 5082).

**Example.** A policy of the DNS pods admits the namespaces with the label `dns=yes`. The pods of a tenant without that
label join a port group whose ACL drops `ip4.dst == 10.96.0.10 && udp.dst == 53`. The DNS pods get an ACL that allows
`ip4.src == 100.64.0.0/16 && ip.ttl == 254 && udp.dst == 53`.

A node opens a Service as soon as it sees a grant, which can be before OVN has that ACL. So the nodes get the servers'
rules too (`message`), and evaluate them for the clients that they admit. The ACL names the policy, and serves agents up
to 0.5.0.

The node may choose any endpoint, so a client needs the consent of all. An administrator's Deny also matches every
checked connection, unless these rows exempt the endpoint. One that is not known as a pod so stays closed.
"""
