"""The `ovnbridge lab` commands. Each imports its dependencies when it runs, to keep start-up fast."""

from __future__ import annotations

import argparse
import asyncio
import io
import os
import signal
import socket
import sys
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ovnbridge import output
from ovnbridge.shell import INTERRUPTED
from ovnbridge.summaries import SUMMARIES
from ovnbridge_lab.arguments import Parser

if TYPE_CHECKING:
    from ovnbridge_lab.lab import Lab

_DEFAULT_NAME = "lab"
_WORKLOAD_SECONDS = 180.0


def add_commands(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Add `lab` and its commands. Each sets `run`, which takes the parsed arguments and returns the exit status."""
    lab = subparsers.add_parser("lab", help=SUMMARIES["lab"])
    lab.set_defaults(run=lambda _: _usage(lab))
    commands = lab.add_subparsers(dest="lab_command", metavar="COMMAND", parser_class=Parser)

    up = commands.add_parser("up", help="start a lab")
    _add_options(up)
    up.set_defaults(run=_sync(_up))

    demo = commands.add_parser("demo", help="start a lab, show pods, tenants and a policy with packets, and stop it")
    _add_options(demo)
    demo.set_defaults(run=_sync(_demo), flow_records=True)

    status = commands.add_parser("status", help="show labs and their daemons")
    _add_name(status, default="")
    output.add_option(status)
    status.set_defaults(run=_sync(_status))

    down = commands.add_parser("down", help="stop a lab and remove all of its state")
    _add_name(down)
    down.add_argument("--all", action="store_true", help="stop every lab on this host")
    down.set_defaults(run=_sync(_down))

    execute = commands.add_parser("exec", help="run one of this host's programs in a pod's network namespace")
    execute.takes_command("[NAMESPACE/]POD", values=("-n", "--namespace"), flags=("-i", "-t", "-it"))
    _add_name(execute)
    _add_pod(execute)
    execute.add_argument("-i", "-t", action="store_true", help="ignored; accepted for compatibility with kubectl")
    execute.set_defaults(run=_sync(_exec))

    logs = commands.add_parser("logs", help="show the output of a pod's containers")
    _add_name(logs)
    _add_pod(logs)
    logs.add_argument("-c", "--container", default="*")
    logs.set_defaults(run=_sync(_logs))

    load = commands.add_parser("load", help="load container images onto the nodes (--nodes-run containers)")
    _add_name(load)
    load.add_argument("archives", nargs="+", metavar="IMAGE.tar", help="archives from `docker save` or `podman save`")
    load.set_defaults(run=_sync(_load))

    node = commands.add_parser("node", help="run a command on a node (node1, …), `central` or the router `fabric`")
    node.takes_command("NODE")
    _add_name(node)
    node.add_argument("node", metavar="NODE")
    node.set_defaults(run=_sync(_node))

    outside = commands.add_parser("outside", help="run a command on a host outside the cluster")
    outside.takes_command()
    _add_name(outside)
    outside.set_defaults(run=_sync(_outside))

    kubectl = commands.add_parser("kubectl", help="run kubectl on the lab; without arguments print its KUBECONFIG")
    kubectl.takes_command()
    _add_name(kubectl)
    kubectl.set_defaults(run=_sync(_kubectl))

    console = commands.add_parser("console", help="serve the web console of a lab on this host")
    _add_name(console)
    console.add_argument("--port", type=int, default=0, help="port on 127.0.0.1 (default: a free one)")
    console.set_defaults(run=_sync(_console))

    kubevirt = commands.add_parser("kubevirt", help="stand in for KubeVirt: install its CRDs, or migrate machines")
    _add_name(kubevirt)
    kubevirt.add_argument(
        "action", choices=("install", "migrate"), help="`migrate` boots, migrates and stops each VirtualMachine"
    )
    kubevirt.add_argument("--migrations", type=int, default=2, help="migrations of each machine (%(default)s)")
    kubevirt.add_argument(
        "--guest", choices=("qemu", "namespace"), default="qemu", help="Linux in qemu (default), or a network namespace"
    )
    kubevirt.set_defaults(run=_sync(_kubevirt))

    examples = commands.add_parser("examples", help="copy the manual's example manifests into a directory")
    examples.add_argument("directory", nargs="?", type=Path, default="examples", help="(default: %(default)s)")
    examples.set_defaults(run=_sync(_copy_examples))

    run = commands.add_parser("run", help="start a lab, apply manifests, check their connectivity, and stop the lab")
    _add_options(run)
    run.add_argument("files", nargs="+", metavar="FILE", help="manifests, or `examples/NAME` for one of the package")
    run.add_argument("--timeout", type=float, default=_WORKLOAD_SECONDS, help="seconds to wait for the workloads (180)")
    run.add_argument("--keep", action="store_true", help="keep the lab running")
    run.set_defaults(run=_sync(_run))


def _add_name(parser: argparse.ArgumentParser, default: str = _DEFAULT_NAME) -> None:
    parser.add_argument("--name", default=default, help="lab name (default: %(default)s)" if default else "lab name")


def _add_pod(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("-n", "--namespace", default="", help="the pod's namespace (default: default)")
    parser.add_argument("pod", metavar="[NAMESPACE/]POD")


def _add_options(parser: argparse.ArgumentParser) -> None:
    _add_name(parser)
    parser.add_argument("--nodes", type=int, default=3, help="number of nodes (default: %(default)s)")
    parser.add_argument(
        "--ovn",
        choices=("central", "raft3", "none"),
        default="central",
        help="OVN databases: one server, a Raft cluster, or bare nodes with neither OVN nor ovnbridge",
    )
    parser.add_argument("--kubernetes", choices=("embedded", "real"), help="the Kubernetes API (default: embedded)")
    parser.add_argument(
        "--nodes-run",
        choices=("stand-ins", "containers"),
        default="stand-ins",
        help="how pods run: simulated by stand-ins, or with containerd and the real kubelet (`make nodes`)",
    )
    parser.add_argument(
        "--kube-proxy",
        choices=("nftables", "iptables", "none"),
        default="none",
        help="kube-proxy's mode, for --nodes-run containers; with none (default), ovnbridge implements Services",
    )
    parser.add_argument(
        "--datapath",
        choices=("userspace", "kernel"),
        help="the Open vSwitch datapath (default: $OVNBRIDGE_LAB_DATAPATH, or userspace); "
        "without the module openvswitch, a kernel lab runs in User-Mode Linux",
    )
    parser.add_argument("--tunnel", choices=("geneve", "vxlan"), default="geneve", help="the encapsulation")
    parser.add_argument("--bgp", action="store_true", help="run BGP on the nodes' router, and a speaker on each node")
    parser.add_argument(
        "--evpn",
        nargs="?",
        const="leaf",
        default="",
        choices=("leaf", "reflector"),
        help="run an EVPN leaf with hosts, and a speaker on each node; with `reflector`, GoBGP is between them",
    )
    parser.add_argument(
        "--chart-defaults",
        action="store_true",
        help="run as the chart does by default: with its flags, permissions and webhook, and OVN with TLS and RBAC",
    )
    parser.add_argument(
        "--no-supervisors",
        action="store_true",
        help="with --chart-defaults, start OVN's daemons directly and without TLS, and let the roles do everything",
    )
    parser.add_argument("--no-webhook", action="store_true", help="with --chart-defaults, leave out the webhook")
    parser.add_argument(
        "--flow-records", action="store_true", help="record all flows, for `ovnbridge flows`; needs OVN 24.09 or later"
    )
    parser.add_argument("--ovs-root", default="", metavar="DIR", help="take OVS and OVN from this root directory")
    parser.add_argument(
        "--network-cidr", default="10.16.0.0/16", metavar="CIDR[,CIDR]", help="CIDR of the default subnet"
    )
    parser.add_argument("--join-cidr", default="100.64.0.0/16", metavar="CIDR[,CIDR]", help="CIDR of the join subnet")
    parser.add_argument("--service-cidr", default="10.96.0.0/12", metavar="CIDR[,CIDR]", help="CIDR of cluster IPs")
    parser.add_argument(
        "--controller-arg", action="append", default=[], metavar="FLAG", help="a flag for the controller role"
    )
    parser.add_argument("--cni-arg", action="append", default=[], metavar="FLAG", help="a flag for the node agents")
    parser.add_argument("--no-controller", action="store_true", help="start no controller")
    parser.add_argument("--no-cni", action="store_true", help="start no node agents")


def _usage(parser: argparse.ArgumentParser) -> int:
    parser.print_help()
    return 2


def _sync(command: Callable[[argparse.Namespace], Coroutine[Any, Any, int]]) -> Callable[[argparse.Namespace], int]:
    """Wrap an async command for the CLI. A LabError is printed to stderr and gives exit status 1."""

    def run(values: argparse.Namespace) -> int:
        if isinstance(sys.stdout, io.TextIOWrapper):
            sys.stdout.reconfigure(line_buffering=True)  # show progress immediately, also through a pipe
        from ovnbridge_lab.errors import LabError

        try:
            return asyncio.run(command(values))
        except LabError as error:
            print(f"ovnbridge lab: {error}", file=sys.stderr)
            return 1
        except KeyboardInterrupt:
            return INTERRUPTED

    return run


def _make(values: argparse.Namespace) -> Lab:
    from ovnbridge_lab.lab import Lab
    from ovnbridge_lab.options import DEFAULT_DATAPATH, Network
    from ovnbridge_lab.ovn import runs_under_supervisors

    real = values.nodes_run == "containers"
    if values.chart_defaults and not values.no_supervisors and not runs_under_supervisors():
        print("this host's OVN is too old for the supervisors, so the lab has no TLS and no RBAC", file=sys.stderr)
    return Lab(
        values.name,
        nodes=values.nodes,
        ovn=values.ovn,
        kubernetes=values.kubernetes or ("real" if real else "embedded"),
        nodes_run=values.nodes_run,
        kube_proxy=values.kube_proxy,
        ovs_root=values.ovs_root or None,
        datapath=values.datapath or DEFAULT_DATAPATH,
        tunnel=values.tunnel,
        bgp=values.bgp,
        evpn=values.evpn,
        chart_defaults=values.chart_defaults,
        webhook=not values.no_webhook,
        supervisors=not values.no_supervisors,
        controller_args=[*(["--flow-records=all"] if values.flow_records else []), *values.controller_arg],
        cni_args=values.cni_arg,
        controller=not values.no_controller,
        cni=not values.no_cni,
        network=Network(pods=values.network_cidr, join=values.join_cidr, services=values.service_cidr),
        progress=_progress,
    )


def _progress(report: dict[str, Any]) -> None:
    print(f"  {report['phase']:<12} {report['seconds']:6.2f} s", flush=True)


async def _start(lab: Lab) -> None:
    started = asyncio.get_running_loop().time()
    print(f"lab {lab.name}: {lab.options.nodes} nodes")
    await lab.start()
    print(f"  {'up':<12} {asyncio.get_running_loop().time() - started:6.2f} s", flush=True)


async def _up(values: argparse.Namespace) -> int:
    _emulate_if_needed(values, shell=True)
    lab = _make(values)
    try:
        await _start(lab)
        _leave_up(lab)
    finally:
        await lab.stop()
    return 0


def _emulate_if_needed(values: argparse.Namespace, *, shell: bool) -> None:
    """Re-run the command in User-Mode Linux if the lab needs a kernel module that this host lacks."""
    from ovnbridge_lab import emulation
    from ovnbridge_lab.options import DEFAULT_DATAPATH

    if (values.datapath or DEFAULT_DATAPATH) == "kernel" and not emulation.kernel_datapath():
        emulation.repeat_command(values.name, shell=shell)


def _leave_up(lab: Lab) -> None:
    """Detach the lab. An interrupt before this point stops the lab, and a later one is ignored."""
    if lab.options.ovn != "none":
        name = "" if lab.name == _DEFAULT_NAME else f" --name {lab.name}"
        print(f"to open the web console, run: ovnbridge lab console{name}", file=sys.stderr)
    print(f"export KUBECONFIG={lab.kubeconfig}", flush=True)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    lab.detach()


async def _status(values: argparse.Namespace) -> int:
    from ovnbridge_lab import paths
    from ovnbridge_lab.show import status_text

    names = [values.name] if values.name else paths.lab_names()
    found = []
    for name in names:
        async with _attached(argparse.Namespace(name=name)) as lab:
            status = await lab.status()
            for component in status["components"]:
                if component["pid"] is not None:
                    component["pid"] = lab.remote.outer_pid(component["pid"])
            found.append(status)
    result = output.Result(found, lambda labs: ("\n".join(map(status_text, labs)) or "no lab is up").split("\n"))
    return output.show(result, values.output)


async def _down(values: argparse.Namespace) -> int:
    from ovnbridge_lab import launch, paths

    paths.remove_stale()
    for name in paths.lab_names() if values.all else [values.name]:
        print(f"lab {name} {'is down' if await launch.end(name) else 'was not up'}")
    return 0


async def _exec(values: argparse.Namespace) -> int:
    namespace, pod = _pod(values)
    async with _attached(values) as lab:
        prefix = await lab.pod_prefix(pod, namespace)
    return _become(prefix, values.command_line)


def _pod(values: argparse.Namespace) -> tuple[str, str]:
    """Return the namespace and name from `NAMESPACE/POD` or `-n NAMESPACE POD`."""
    namespace, _, pod = values.pod.rpartition("/")
    return values.namespace or namespace or "default", pod


async def _load(values: argparse.Namespace) -> int:
    async with _attached(values) as lab:
        for archive in values.archives:
            for name in await lab.load_images(Path(archive)):
                print(name)
    return 0


async def _logs(values: argparse.Namespace) -> int:
    from ovnbridge_lab.errors import LabError
    from ovnbridge_lab.lab import kubectl_binary

    namespace, pod = _pod(values)
    async with _attached(values) as lab:
        if lab.options.real_nodes:
            os.environ["KUBECONFIG"] = str(lab.kubeconfig)
            container = ["--all-containers"] if values.container == "*" else ["-c", values.container]
            return _become((kubectl_binary(),), ["logs", "-n", namespace, pod, *container])
        files = sorted((lab.directory / "logs").glob(f"pod_{namespace}_{pod}_{values.container}.log"))
    if not files:
        raise LabError(f"no program of pod {namespace}/{pod} has run (a stand-in prints nothing)")
    for file in files:
        if len(files) > 1:
            print(f"==> {file.stem.rpartition('_')[2]}")
        sys.stdout.write(file.read_text(errors="replace"))
    return 0


async def _node(values: argparse.Namespace) -> int:
    from ovnbridge_lab.role_processes import command_environment

    async with _attached(values) as lab:
        prefix = await lab.remote.in_machine(values.node)
        os.environ.update(command_environment(lab.options, lab.remote.paths))
    return _become(prefix, values.command_line)


async def _outside(values: argparse.Namespace) -> int:
    async with _attached(values) as lab:
        prefix = await lab.remote.in_machine("outside")
    return _become(prefix, values.command_line)


async def _kubectl(values: argparse.Namespace) -> int:
    from ovnbridge_lab.forking.client import python_command
    from ovnbridge_lab.kubectl_words import exec_target, ko_command
    from ovnbridge_lab.lab import kubectl_binary

    async with _attached(values) as lab:
        kubeconfig, options = str(lab.kubeconfig), lab.options
    if not options.real_nodes and (target := exec_target(values.command_line)):
        values.namespace, values.pod, values.command_line = target
        return await _exec(values)
    if options.ovn != "none" and (command := ko_command(values.command_line)):
        values.node = "central"
        values.command_line = [*python_command(options.fork_server), "-m", "ovnbridge", *command]
        return await _node(values)
    if not values.command_line:
        print(f"export KUBECONFIG={kubeconfig}")
        return 0
    os.environ["KUBECONFIG"] = kubeconfig
    return _become((kubectl_binary(),), values.command_line)


async def _console(values: argparse.Namespace) -> int:
    """Run the console on the machine `central`, which reaches the nodes, with a socket of this host."""
    from ovnbridge_lab.errors import LabError

    try:
        listening = socket.create_server(("127.0.0.1", values.port))
    except (OSError, OverflowError) as error:
        raise LabError(f"cannot listen: {error}; choose another --port") from error
    with listening:
        listening.set_inheritable(True)
        values.node = "central"
        values.command_line = [sys.executable, "-m", "ovnbridge", "console", f"--socket-fd={listening.fileno()}"]
        return await _node(values)


async def _kubevirt(values: argparse.Namespace) -> int:
    from ovnbridge_lab.kubevirt.objects import install
    from ovnbridge_lab.kubevirt.show import show_migrations

    async with _attached(values) as lab:
        if values.action == "install":
            await install(lab)
            return 0
        return 0 if await show_migrations(lab, count=values.migrations, guest=values.guest) else 1


@asynccontextmanager
async def _attached(values: argparse.Namespace) -> AsyncIterator[Lab]:
    """Attach to the named lab. Always close the connection, or aiohttp prints a warning after an error message."""
    from ovnbridge_lab.lab import Lab

    lab = await Lab.attach(values.name)
    try:
        yield lab
    finally:
        await lab.close()


def _become(prefix: tuple[str, ...], command: list[str]) -> int:
    """Replace this process with the command, which inherits the terminal."""
    command = [*prefix, *(command or ["sh"])]
    sys.stdout.flush()
    os.execvp(command[0], command)


async def _copy_examples(values: argparse.Namespace) -> int:
    from ovnbridge_lab.examples import copy_to

    for file in copy_to(values.directory):
        print(f"kept {file}, which differs from the package's example", file=sys.stderr)
    print(f"the examples are in {values.directory}")
    return 0


async def _demo(values: argparse.Namespace) -> int:
    from ovnbridge_lab import demo

    _emulate_if_needed(values, shell=False)
    lab = _make(values)
    await _start(lab)
    try:
        return 0 if await demo.show(lab, _WORKLOAD_SECONDS) else 1
    finally:
        await lab.stop()


async def _run(values: argparse.Namespace) -> int:
    from ovnbridge_lab.examples import locate
    from ovnbridge_lab.show import run_manifests

    files = [locate(file) for file in values.files]
    _emulate_if_needed(values, shell=values.keep)
    lab = _make(values)
    await _start(lab)
    try:
        good = await run_manifests(lab, files, values.timeout)
        if values.keep:
            _leave_up(lab)
    finally:
        await lab.stop()
    return 0 if good else 1
