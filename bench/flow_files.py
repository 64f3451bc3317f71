"""The memory that the commands need for a large export: `python -m bench.flow_files [RECORDS [COMMAND…]]`.

The export is a week of 100 workloads on 20 nodes, whose pods are replaced every hour. A tenth of its records come from
outside clients, each with an address of its own. A named pipe carries it, so it takes no disk space.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

from ovnbridge.model.address import text_of
from ovnbridge.model.flows.flow import Endpoint, Flow, Policy
from ovnbridge.operations.flows.flow import Verdict

_WORKLOADS = 100
_NODES = 20
_HOURS = 7 * 24
_START = datetime(2026, 1, 1, tzinfo=UTC)
_FIRST_POD = 10 << 24 | 16 << 16
_FIRST_CLIENT = 11 << 24
_PLACEHOLDER = "0.0.0.0"
_VERDICTS: tuple[Verdict, ...] = ("allowed", "dropped")


def _manifests() -> Iterator[dict[str, object]]:
    for number in range(_WORKLOADS):
        labels = {"app": f"app{number}"}
        template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "main"}]}}
        metadata = {"name": f"app{number}", "namespace": "shop"}
        spec = {"selector": {"matchLabels": labels}, "template": template}
        yield {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}


def _pod(workload: int, hour: int) -> Endpoint:
    return Endpoint(
        address=text_of(_FIRST_POD + 2 + hour * _WORKLOADS + workload, 4),
        port=8080,
        namespace="shop",
        pod=f"app{workload}-5d5f7c9b8-{hour:05}",
        workload_kind="Deployment",
        workload=f"app{workload}",
        subnet="ovn-default",
        labels={"app": f"app{workload}", "version": f"v{hour // 24}"},
    )


def _line(source: Endpoint, target: int, hour: int, verdict: Verdict = "allowed") -> bytes:
    policy = Policy(kind="NetworkPolicy", namespace="shop", name=f"app{target}", rule="ingress[0]")
    flow = Flow(
        time=_START + timedelta(hours=hour),
        node=f"node{target % _NODES}",
        vpc="ovn-cluster",
        source=source,
        destination=_pod(target, hour),
        protocol="tcp",
        direction="ingress",
        verdict=verdict,
        packets=1,
        policies=(policy,),
        explanation=f"Allowed by NetworkPolicy shop/app{target} (ingress[0]).",
    )
    return flow.to_json() + b"\n"


def _write(path: Path, records: int) -> None:
    """Each workload calls nine others. Half of the outside clients are dropped."""
    clients = iter(range(_FIRST_CLIENT, 2**32))
    with path.open("wb") as pipe:
        for hour in range(_HOURS):
            pairs = ((caller, (caller + step) % _WORKLOADS) for caller in range(_WORKLOADS) for step in range(1, 10))
            inside = b"".join(_line(_pod(caller, hour), target, hour) for caller, target in pairs)
            outside = [_line(Endpoint(address=_PLACEHOLDER), 0, hour, verdict) for verdict in _VERDICTS]
            rounds = -(-records // (_HOURS * 10 * _WORKLOADS))
            for number in range(rounds):
                # The commands count equal lines once, so each round has a time of its own.
                minutes_and_seconds = b':%02d:%02dZ"' % divmod(3600 * number // rounds, 60)
                pipe.write(inside.replace(b':00:00Z"', minutes_and_seconds))
                for line in outside * (_WORKLOADS // 2):
                    pipe.write(line.replace(_PLACEHOLDER.encode(), text_of(next(clients), 4).encode()))


def _run(words: Sequence[str], pipe: Path, records: int) -> dict[str, float]:
    """Run a command to its end, or the console until it serves."""
    writer = threading.Thread(target=_write, args=(pipe, records), daemon=True)
    writer.start()
    command = (sys.executable, "-m", "ovnbridge", *words, f"--flows={pipe}")
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        assert process.stdout is not None
        output = process.stdout.readline() if words[0] == "console" else process.stdout.read()
        if words[0] == "console":
            process.send_signal(signal.SIGINT)
        usage = os.wait4(process.pid, 0)[2]
    if not output:
        raise SystemExit(f"ovnbridge {' '.join(words)} printed nothing")
    writer.join()
    return {"peak MiB": round(usage.ru_maxrss / 1024), "CPU seconds": round(usage.ru_utime + usage.ru_stime)}


def main(records: int, names: Sequence[str]) -> None:
    """Print the measurements of the named commands, or of all."""
    with tempfile.TemporaryDirectory() as place:
        objects, deny, pipe = Path(place, "objects.json"), Path(place, "deny.json"), Path(place, "flows.jsonl")
        objects.write_text(json.dumps(list(_manifests())))
        spec = {"podSelector": {"matchLabels": {"app": "app1"}}}
        policy = {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": {"name": "a"},
            "spec": spec,
        }
        deny.write_text(json.dumps(policy))
        os.mkfifo(pipe)
        commands = {
            "flows": ("flows",),
            "suggest": ("policy", "suggest", "-n", "shop", f"--from-dir={objects}"),
            "diff": ("policy", "diff", str(deny), "-n", "shop", f"--from-dir={objects}"),
            "console": ("console", "--port=0", f"--from-dir={objects}"),
        }
        for name in names or commands:
            print(f"{name}: {json.dumps(_run(commands[name], pipe, records))}", flush=True)


if __name__ == "__main__":
    main(int(sys.argv[1]) if len(sys.argv) > 1 else 10_000_000, sys.argv[2:])
