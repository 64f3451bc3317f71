"""`python -m bench`: measures the controller's cost, each value next to a baseline from the same run.

`stack` starts an API server, an OVN NB database and the controller as separate processes. `generate` builds synthetic
clusters from a seed. `baseline` measures what the bare API server and ovsdb-server allow. The scenarios (`burst`,
`restart`, `change`, `committer` and others) measure, and `report` prints the table and writes `build/bench.json`.

The controller is observed only from outside, through /proc, its database, its API server and its /metrics.
`--controller-command` can therefore measure another controller with the same driver.
"""
