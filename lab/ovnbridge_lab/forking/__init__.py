"""Starts a lab's roles by forking a process that has already imported them.

The problem: each role spends half a second of CPU time on imports, a lab has at least four, and the tests start many
labs. So one `server` imports the roles once, and serves any number of labs. A lab's supervisor is its `client`. The
commands that tests run in a lab reach it through `python.py`.

The invariant: a forked role has what `nsenter … python -m MODULE …` would give it. That is the machine's namespaces,
the lab's pid namespace, a session of its own, the arguments, the environment and the log. Imports can depend on the
environment. If a request has a further directory in PYTHONPATH, or another value for a variable that a module has read
on import, the forked process executes a new Python.

A forked role differs in three ways:

- /proc shows the server's command line and environment, and memory that the roles share.
- Its parent is outside the lab. That parent waits for it, and sends the exit status to the supervisor.
- All forked roles have one hash seed. So only a role's first start is a fork: a restart must not depend on the seed.

Example: the supervisor sends a `Request` for the module `ovnbridge` with `--role=cni`, with file descriptors of the log
and of the namespaces of node1. It reads the role's pid at once, and the exit status when the role has ended.
"""
