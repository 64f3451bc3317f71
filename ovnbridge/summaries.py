"""The names and summaries of the commands, with which `ovnbridge --help` lists them and imports none."""

BY_ENTRY_POINT = {
    "console": {"console": "serve the read-only web console on this machine, for a cluster or a sysdump"},
    "lab": {"lab": "run a test cluster on this host, in network namespaces"},
    "operations": {
        "plan": "show pending changes of the controller, or with --node of an agent; exit status 2 if there are any",
        "explain": "show why a row exists (TABLE NAME), or the rows that an object produces (KIND [NAMESPACE/]NAME)",
        "status": "summarise component health and free addresses; exit status 2 if anything needs attention",
        "trace": "trace a packet hop by hop; exit status 2 if it is not delivered",
        "doctor": "report inconsistencies and how to fix them; exit status 2 if there are errors or warnings",
        "policy": "show which connections the policies allow, and the rule that decides",
        "flows": "show recent connections and drops, each with the policy that decided it",
        "sysdump": "write an archive for a bug report: objects without secrets, databases, logs, status, flows",
        "uninstall": "remove ovnbridge or Kube-OVN from a cluster",
        "migrate": "replace a running Kube-OVN with ovnbridge, or restore it",
        "upgrade": "prepare an upgrade to this release",
    },
    "ovn": {"ovn": "run OVN's databases and daemons; inspect, back up and recover them"},
}
"""By the name of the entry point in `ovnbridge.commands` that adds them."""

SUMMARIES = {name: summary for commands in BY_ENTRY_POINT.values() for name, summary in commands.items()}
