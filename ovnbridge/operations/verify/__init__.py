"""`ovnbridge verify`: tests a cluster's network with real pods.

`sample` chooses nodes, `site` runs the pods, `checks` lists the connections, `run` tries them, `causes` explains the
failures, and `report` formats the result.
"""
