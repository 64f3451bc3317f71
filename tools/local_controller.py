"""Runs this checkout's controller in place of the installed one, and restores that one afterwards.

The controller gets the Deployment's arguments and environment. It impersonates the Deployment's ServiceAccount, so it
has the same permissions, and the webhook recognises it. Further arguments go to the controller, and override those.

An annotation of the Deployment keeps its number of replicas. If this program is killed, `--restore` finds it there.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from ovnbridge.model.cluster_access import entries
from ovnbridge.model.grants import DATABASE_HOSTS
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Json, annotations_of
from ovnbridge.ovn.remotes import northbound_remotes

ROOT: Final = Path(__file__).resolve().parent.parent
DEPLOYMENT: Final = "deployment/kube-ovn-controller"
REPLICAS: Final = "ovnbridge.io/replicas-before-local-controller"
SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
CONNECT_SECONDS: Final = 5
STOP_SECONDS: Final = 30


class Failure(Exception):
    """The message says what to do."""


@dataclass(frozen=True)
class Kubectl:
    """Runs kubectl for one cluster and namespace."""

    options: Sequence[str]

    def run(self, *words: str) -> str:
        """Return the output. A second Ctrl-C does not reach kubectl, so it cannot abort the restoration."""
        command = ["kubectl", *self.options, *words]
        try:
            done = subprocess.run(command, capture_output=True, text=True, check=False, start_new_session=True)
        except FileNotFoundError:
            raise Failure("kubectl is not installed: put it on the PATH") from None
        if done.returncode:
            raise Failure(f"kubectl {words[0]}: {done.stderr.strip()}\nCheck --kubeconfig, --context and --namespace.")
        return done.stdout

    def read(self, *words: str) -> Any:
        """Return the output as JSON."""
        return json.loads(self.run(*words, "--output=json"))


def pod_environment(deployment: Json) -> dict[str, str]:
    """Return the container's variables, with this computer in place of the pod."""
    container = parts.pod_spec(deployment)["containers"][0]
    if container.get("envFrom"):
        raise Failure(f"{DEPLOYMENT} has envFrom: move those variables to its env")
    fields = {
        "metadata.name": f"local-{socket.gethostname()}",
        "metadata.namespace": deployment["metadata"]["namespace"],
        "spec.nodeName": "",
        "status.podIP": "127.0.0.1",
        "status.podIPs": "127.0.0.1",
    }
    variables = {}
    for entry in container.get("env", ()):
        name = entry["name"]
        if "valueFrom" not in entry:
            variables[name] = entry.get("value", "")
        elif (field := entry["valueFrom"].get("fieldRef", {}).get("fieldPath")) in fields:
            variables[name] = fields[field]
        elif name in os.environ:
            variables[name] = os.environ[name]
        else:
            raise Failure(f"only a kubelet can resolve the variable {name} of {DEPLOYMENT}: export it yourself")
    return variables


def pod_arguments(deployment: Json, variables: Mapping[str, str]) -> list[str]:
    """Return the arguments of `ovnbridge`, with each `$(NAME)` replaced."""
    program, *words = parts.command_line(deployment)
    if program != "ovnbridge":
        raise Failure(f"{DEPLOYMENT} runs {program}: install ovnbridge's chart or manifest first")
    return [re.sub(r"\$\((\w+)\)", lambda found: variables.get(found[1], found[0]), word) for word in words]


def database_environment(kubectl: Kubectl) -> dict[str, str]:
    """Name the databases by the addresses of their pods. Only a pod could find them by their nodes or their Service."""
    pods = kubectl.read("get", "pods", "--selector=app=ovn-central")["items"]
    addresses = sorted(filter(None, (pod["status"].get("podIP") for pod in pods)))
    return {"OVN_DB_IPS": ",".join(addresses), "OVN_DB_NODES": ""}


def host_and_port(remote: str) -> tuple[str, int]:
    """Parse an address such as `ssl:[::1]:6641`. Raises ValueError."""
    host, _, port = remote.partition(":")[2].rpartition(":")
    return host.strip("[]"), int(port)


def own_addresses(remotes: Sequence[str]) -> set[str]:
    """Return the addresses from which this computer would connect. A forwarded port needs no grant."""
    addresses = set()
    for remote in remotes:
        with contextlib.suppress(OSError, ValueError):
            family, kind, _, _, target = socket.getaddrinfo(*host_and_port(remote), type=socket.SOCK_DGRAM)[0]
            with socket.socket(family, kind) as unsent:
                unsent.connect(target)
                addresses.add(unsent.getsockname()[0])
    return addresses - {"127.0.0.1", "::1"}


@contextlib.contextmanager
def granted(kubectl: Kubectl, join_subnet: str, addresses: set[str]) -> Iterator[None]:
    """Let the nodes accept this computer's connections to the databases."""
    subnet = f"subnets.kubeovn.io/{join_subnet}"

    def listed() -> set[str]:
        return set(entries(annotations_of(kubectl.read("get", subnet)).get(DATABASE_HOSTS, "")))

    def write(hosts: set[str]) -> None:
        change = f"={','.join(sorted(hosts))}" if hosts else "-"
        kubectl.run("annotate", "--overwrite", subnet, f"{DATABASE_HOSTS}{change}")

    added = addresses - listed() if addresses else set()
    if added:
        write(listed() | added)
        print(f"== added {', '.join(added)} to {DATABASE_HOSTS} of {subnet} until the end", file=sys.stderr)
    try:
        yield
    finally:
        if added:
            write(listed() - added)


def check_route(remotes: Sequence[str]) -> None:
    """Fail unless a member of NB accepts a connection. Otherwise the cluster would be left without a controller."""
    if not remotes:
        raise Failure("no pod of ovn-central has an address: wait until the installation is ready")
    for remote in remotes:
        with contextlib.suppress(OSError, ValueError):
            socket.create_connection(host_and_port(remote), CONNECT_SECONDS).close()
            return
    raise Failure(
        f"cannot connect to {', '.join(remotes)}. Run this on a computer with a route to the nodes,"
        " or forward the ports and give --ovn-nb-addr and --ovn-sb-addr"
    )


def write_kubeconfig(kubectl: Kubectl, deployment: Json, path: Path) -> None:
    """Write the user's own credentials, with the Deployment's account as the identity that they impersonate."""
    account = parts.pod_spec(deployment)["serviceAccountName"]
    user = f"system:serviceaccount:{deployment['metadata']['namespace']}:{account}"
    kubectl.run("get", "subnets.kubeovn.io", f"--as={user}")  # fails without the permission to impersonate
    config = kubectl.read("config", "view", "--minify", "--flatten")
    config["users"][0]["user"]["as"] = user
    path.write_text(json.dumps(config))


def scale(kubectl: Kubectl, replicas: int, note: str | None) -> None:
    """Set the replicas and the annotation in one write."""
    patch = {"metadata": {"annotations": {REPLICAS: note}}, "spec": {"replicas": replicas}}
    kubectl.run("patch", DEPLOYMENT, "--type=merge", f"--patch={json.dumps(patch)}")


def restore(kubectl: Kubectl) -> None:
    """Give the Deployment its replicas again."""
    replicas = annotations_of(kubectl.read("get", DEPLOYMENT)).get(REPLICAS)
    if replicas is None:
        print(f"== {DEPLOYMENT} is not replaced, so there is nothing to restore", file=sys.stderr)
        return
    scale(kubectl, int(replicas), None)
    print(f"== restored {DEPLOYMENT} with replicas={replicas}", file=sys.stderr)


@contextlib.contextmanager
def stopped(kubectl: Kubectl, deployment: Json) -> Iterator[None]:
    """Keep the Deployment without pods. The leader election makes the local controller wait for their end."""
    try:
        scale(kubectl, 0, str(deployment["spec"]["replicas"]))
        print(f"== stopped {DEPLOYMENT}; Ctrl-C restores it", file=sys.stderr)
        yield
    finally:
        ignore_signals()
        try:
            restore(kubectl)
        except Failure as failure:
            raise Failure(f"{failure}\nThe cluster may have no controller: run this with --restore.") from None


def ignore_signals() -> None:
    """Let the clean-up finish."""
    for number in SIGNALS:
        signal.signal(number, signal.SIG_IGN)


def run_controller(arguments: Sequence[str], environment: Mapping[str, str]) -> int:
    """Return the controller's exit status. It has ended when this returns or raises."""
    controller = subprocess.Popen([sys.executable, "-m", "ovnbridge", *arguments], cwd=ROOT, env=environment)
    try:
        return controller.wait()
    finally:
        ignore_signals()
        controller.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            controller.wait(STOP_SECONDS)
        controller.kill()


def replace(kubectl: Kubectl, more_arguments: Sequence[str]) -> int:
    """Check all that can be checked, and then run the controller."""
    deployment = kubectl.read("get", DEPLOYMENT)
    if REPLICAS in annotations_of(deployment):
        raise Failure(f"another run has replaced {DEPLOYMENT}: end it, or run this with --restore")
    variables = pod_environment(deployment) | database_environment(kubectl)
    arguments = [*pod_arguments(deployment, variables), *more_arguments]
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--ovn-nb-addr", default=variables.get("OVN_NB_ADDR", ""))
    parser.add_argument("--node-switch", default="join")
    flags, _ = parser.parse_known_args(arguments)
    remotes = northbound_remotes(flags.ovn_nb_addr, variables)
    with granted(kubectl, flags.node_switch, own_addresses(remotes)), tempfile.TemporaryDirectory() as private:
        check_route(remotes)
        kubeconfig = Path(private, "kubeconfig")
        write_kubeconfig(kubectl, deployment, kubeconfig)
        environment = os.environ | variables | {"OVN_TLS_DIR": private, "ENABLE_BIND_LOCAL_IP": "true"}
        with stopped(kubectl, deployment):
            return run_controller([*arguments, f"--kubeconfig={kubeconfig}"], environment)


def main() -> int:
    """Return the exit status."""
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--kubeconfig", help="as for kubectl")
    parser.add_argument("--context", help="as for kubectl")
    parser.add_argument("-n", "--namespace", default="kube-system", help="of the installation")
    parser.add_argument("--restore", action="store_true", help="only restore the installed controller")
    values, more_arguments = parser.parse_known_args()
    if values.restore and more_arguments:
        parser.error(f"--restore runs no controller: remove {' '.join(more_arguments)}")
    given = {name: getattr(values, name) for name in ("kubeconfig", "context", "namespace")}
    kubectl = Kubectl([f"--{name}={value}" for name, value in given.items() if value])
    for number in SIGNALS:
        signal.signal(number, signal.default_int_handler)
    try:
        if not values.restore:
            return replace(kubectl, more_arguments)
        restore(kubectl)
    except Failure as failure:
        print(failure, file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        pass  # the usual end
    return 0


if __name__ == "__main__":
    sys.exit(main())
