"""`ovnbridge uninstall`: removes ovnbridge or Kube-OVN from a cluster completely.

The order ensures that no component recreates what was removed: first the controller and the webhook, then the node
agents and daemons, then their state on each node (through a cleanup DaemonSet), then the custom resources with their
finalizers, and the CRDs. Running pods have no network until they are restarted under another network plug-in.

`--keep-pods` stops only the components that manage the network, so that ovnbridge can replace Kube-OVN or the reverse.
Open vSwitch keeps forwarding with its existing flows.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import posixpath
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import (
    CONFIG_MAP,
    CUSTOM_RESOURCE_DEFINITION,
    DAEMON_SET,
    DEPLOYMENT,
    NAMESPACE,
    NODE,
    POD,
    SERVICE,
    SERVICE_ACCOUNT,
    Resource,
)
from ovnbridge.node.ipsec.keys import KEYS
from ovnbridge.output import FAILED, Result, add_option, show

GROUP: Final = "kubeovn.io"
CLEANER: Final = "ovnbridge-uninstall"
_DEADLINE: Final = 120.0
_WRITERS: Final = (
    (DEPLOYMENT, "kube-ovn-controller"),
    (DEPLOYMENT, "ovn-ic-controller"),
    (DEPLOYMENT, "kube-ovn-webhook"),
    (DEPLOYMENT, "kube-ovn-monitor"),
    (DEPLOYMENT, "ovnbridge-console"),
)
_PINGER: Final = (DAEMON_SET, "kube-ovn-pinger")
"""Its pods use the pod network, so they can terminate only while the agents run."""
_AGENTS: Final = tuple((DAEMON_SET, name) for name in ("kube-ovn-cni", "kube-ovn-speaker", "ovs-ipsec"))
_SWITCH: Final = (DAEMON_SET, "ovs-ovn")
_DPDK_SWITCH: Final = (DAEMON_SET, "ovs-ovn-dpdk")
_OVN_CONTROLLER: Final = (DAEMON_SET, "ovn-controller")
_CENTRAL: Final = ((DEPLOYMENT, "ovn-central"), (DAEMON_SET, "ovn-central"), (DAEMON_SET, "ovn-ic-server"))
_MOUNTS: Final = {
    "/etc/openvswitch": "configuration",
    "/etc/ovn": "databases",
    os.fspath(KEYS): "keys",
    **dict.fromkeys(("/host/etc/cni/net.d", "/etc/cni/net.d", "/host/net.d"), "net-d"),
    **dict.fromkeys(("/host/opt/cni/bin", "/opt/cni/bin", "/host/bin"), "plug-ins"),
}
"""The cleaner's volume for each path at which a container of ovnbridge or Kube-OVN mounts a directory of the host."""
_ROLES: Final = "rbac.authorization.k8s.io"
_CLUSTER_ROLE = Resource(_ROLES, "v1", "clusterroles", "ClusterRole", False)
_CLUSTER_BINDING = Resource(_ROLES, "v1", "clusterrolebindings", "ClusterRoleBinding", False)
_ROLE = Resource(_ROLES, "v1", "roles", "Role", True)
_BINDING = Resource(_ROLES, "v1", "rolebindings", "RoleBinding", True)
_SECRET = Resource("", "v1", "secrets", "Secret", True)
_LEASE = Resource("coordination.k8s.io", "v1", "leases", "Lease", True)
_HOOK = Resource(
    "admissionregistration.k8s.io", "v1", "validatingwebhookconfigurations", "ValidatingWebhookConfiguration", False
)
_ADMISSION: Final = "admissionregistration.k8s.io"
_POLICY = Resource(_ADMISSION, "v1", "validatingadmissionpolicies", "ValidatingAdmissionPolicy", False)
_POLICY_BINDING = Resource(
    _ADMISSION, "v1", "validatingadmissionpolicybindings", "ValidatingAdmissionPolicyBinding", False
)
_ACCOUNTS: Final = (
    "ovn",
    "ovn-ovs",
    "ovn-central",
    "kube-ovn-cni",
    "kube-ovn-app",
    "kube-ovn-webhook",
    "kube-ovn-pinger",
    "kube-ovn-speaker",
    "kube-ovn-flows",
    "ovnbridge-console",
)
_OTHER_ROLES: Final = ("ovn-leases", "ovn-leader-labels", "kube-ovn-cni-config")
_OWN: Final = ((SERVICE_ACCOUNT, CLEANER), (_CLUSTER_BINDING, CLEANER))
"""The identity under which manifests/uninstall.yaml runs this command."""
_SERVICE_MONITOR: Final = Resource("monitoring.coreos.com", "v1", "servicemonitors", "ServiceMonitor", True)
_ALERT_RULES: Final = Resource("monitoring.coreos.com", "v1", "prometheusrules", "PrometheusRule", True)
_SCRAPED: Final = ("controller", "cni", "monitor", "pinger", "webhook", "speaker")
_MONITORING: Final = (
    (_ALERT_RULES, "ovnbridge"),
    (_SERVICE_MONITOR, "ovnbridge"),
    *((_SERVICE_MONITOR, f"kube-ovn-{role}") for role in _SCRAPED),
    (SERVICE, "kube-ovn-webhook-metrics"),
    (SERVICE, "kube-ovn-speaker"),
    (CONFIG_MAP, "ovnbridge-dashboard"),
)
_BESIDE_KUBE_OVN: Final = (
    *((kind, f"ovnbridge-{name}") for name in ("ovn", "kube-ovn-cni") for kind in (_CLUSTER_BINDING, _CLUSTER_ROLE)),
    *((kind, f"ovnbridge-{name}") for name in ("ovn-leases", "kube-ovn-cni-config") for kind in (_BINDING, _ROLE)),
)
"""The objects of manifests/rbac-beside-kube-ovn.yaml."""
_REST: Final = (
    *_MONITORING,
    *_BESIDE_KUBE_OVN,
    (CONFIG_MAP, "ovn-vpc-nat-config"),
    (CONFIG_MAP, "ovn-vpc-nat-gw-config"),
    *((SERVICE, name) for name in ("ovn-nb", "ovn-sb", "ovn-northd", "kube-ovn-webhook", "kube-ovn-monitor")),
    *((SERVICE, name) for name in ("kube-ovn-controller", "kube-ovn-cni", "kube-ovn-pinger", "ovnbridge-console")),
    (SERVICE, "ovn-central"),
    (_CLUSTER_ROLE, "ovnbridge-console"),
    *((_SECRET, name) for name in ("kube-ovn-tls", "kube-ovn-webhook-serving-cert")),
    *((_SECRET, name) for name in ("ovnbridge-ovn-ca", "ovnbridge-node-ca", "ovn-ipsec-ca")),
    (CONFIG_MAP, "ovn-ipsec-ca"),
    (_LEASE, "kube-ovn-controller"),
    *((kind, name) for name in ("kube-ovn-cni", "ovn-central") for kind in (_POLICY_BINDING, _POLICY)),
    *((kind, name) for name in (*_ACCOUNTS, *_OTHER_ROLES) for kind in (_BINDING, _ROLE, _CLUSTER_BINDING)),
    *((_CLUSTER_ROLE, f"system:{name}") for name in _ACCOUNTS),
    *((SERVICE_ACCOUNT, name) for name in _ACCOUNTS),
    *_OWN,
)


class Uninstaller:
    """Removes the installation in one namespace. `say` is called with a description of each step."""

    def __init__(self, connection: Connection, namespace: str, say: Callable[[str], None]) -> None:
        self._connection = connection
        self._namespace = namespace
        self._report_step = say
        self._directories: dict[str, str] = {}

    async def run(self) -> None:
        """Remove everything. A second run completes an interrupted one. Raises ApiError, TimeoutError."""
        image = await self._image()
        self._directories = await self._host_directories()
        await self._delete((_HOOK, "kube-ovn-webhook"))
        await self._stop([_PINGER])
        await self._stop(_WRITERS)
        await self._stop([*_AGENTS, _OVN_CONTROLLER, _SWITCH, _DPDK_SWITCH])
        await self._stop(_CENTRAL)
        if image:
            await self._clean_nodes(image)
        await self._delete_custom_resources()
        await self._remove_annotations()
        await self._delete(*_REST)

    async def hand_over(self) -> None:
        """Stop the network's components. Pods, addresses, databases and Open vSwitch remain for the next installation.

        Raises ApiError, TimeoutError.
        """
        image = await self._image()
        self._directories = await self._host_directories()
        await self._delete((_HOOK, "kube-ovn-webhook"), (_POLICY_BINDING, "kube-ovn-cni"), (_POLICY, "kube-ovn-cni"))
        await self._stop([_PINGER])
        await self._stop(_WRITERS)
        await self._stop([*_AGENTS, _OVN_CONTROLLER])
        await self._stop(_CENTRAL)
        # Kube-OVN's rules stay until ovnbridge's agents have installed theirs.
        if image is not None and "ovnbridge" in image:
            await self._clean_nodes(image, "--keep-pods")
        switch = await self._app_label(*_SWITCH)
        await self._delete(_SWITCH, propagation="Orphan")  # the next DaemonSet of that name adopts its pods
        # The next DaemonSet also starts at generation 1, and would treat pods with an equal label as up to date.
        for pod in await self._pods({switch or "ovs"}):
            outdated = {"metadata": {"labels": {"pod-template-generation": None}}}
            await self._patch(POD, self._namespace, pod["metadata"]["name"], outdated)
        await self._delete(*_OWN)

    async def _image(self) -> str | None:
        """Return the agents' image, which contains the cleanup command, or None if no workload is left.

        If an earlier run removed the agents but did not clean the nodes, a remaining workload supplies the image.
        """
        for kind, name in (*_AGENTS, _SWITCH, *_CENTRAL, (DAEMON_SET, CLEANER)):
            try:
                workload = await self._connection.get(kind, self._namespace, name)
                return str(workload["spec"]["template"]["spec"]["containers"][0]["image"])
            except ApiError as error:
                if error.status != 404:
                    raise
        return None

    async def _host_directories(self) -> dict[str, str]:
        """Return the host directories that the installed workloads mount, by the cleaner's volume names."""
        directories: dict[str, str] = {}
        for kind, name in ((DAEMON_SET, CLEANER), *_AGENTS, _SWITCH, *_CENTRAL):
            try:
                pod = (await self._connection.get(kind, self._namespace, name))["spec"]["template"]["spec"]
            except ApiError as error:
                if error.status != 404:
                    raise
                continue
            volumes = pod.get("volumes", ())
            paths = {volume["name"]: volume["hostPath"]["path"] for volume in volumes if "hostPath" in volume}
            for container in pod["containers"]:
                for mount in container.get("volumeMounts", ()):
                    if mount["mountPath"] in _MOUNTS and mount["name"] in paths:
                        directories[_MOUNTS[mount["mountPath"]]] = paths[mount["name"]]
        return directories

    async def _stop(self, workloads: Sequence[tuple[Resource, str]]) -> None:
        """Delete workloads and wait until their pods are gone."""
        self._report_step(f"stopping {', '.join(sorted({name for _, name in workloads}))}")
        labels = [await self._app_label(kind, name) for kind, name in workloads]
        apps = set(filter(None, labels))
        await self._delete(*workloads)
        if apps:
            await self._wait_until("their pods are gone", lambda: self._pods(apps), lambda pods: not pods)

    async def _app_label(self, kind: Resource, name: str) -> str | None:
        """Return the label `app` of a workload's pods, or None if the workload does not exist."""
        try:
            workload = await self._connection.get(kind, self._namespace, name)
        except ApiError as error:
            if error.status == 404:
                return None
            raise
        return str(workload["spec"]["selector"]["matchLabels"]["app"])

    async def _pods(self, apps: set[str]) -> list[dict[str, Any]]:
        selector = {"labelSelector": f"app in ({','.join(sorted(apps))})"}
        return list((await self._connection.list(POD, self._namespace, params=selector))["items"])

    async def _clean_nodes(self, image: str, *options: str) -> None:
        self._report_step("cleaning the nodes")
        await self._delete((DAEMON_SET, CLEANER))
        await self._connection.create(
            DAEMON_SET, self._namespace, cleaner(image, *options, directories=self._directories)
        )

        async def numbers() -> dict[str, Any]:
            daemon_set = await self._connection.get(DAEMON_SET, self._namespace, CLEANER)
            return dict(daemon_set.get("status") or {})

        def all_ready(status: dict[str, Any]) -> bool:
            wanted = status.get("desiredNumberScheduled", 0)
            return "observedGeneration" in status and status.get("numberReady", 0) >= wanted > 0

        await self._wait_until("every node is clean", numbers, all_ready)
        await self._stop([(DAEMON_SET, CLEANER)])

    async def _delete_custom_resources(self) -> None:
        """Delete all kubeovn.io objects, removing their finalizers first, and then the CRDs."""
        definitions = (await self._connection.list(CUSTOM_RESOURCE_DEFINITION))["items"]
        for definition in definitions:
            spec = definition["spec"]
            if spec["group"] != GROUP:
                continue
            names = spec["names"]
            version = next(entry["name"] for entry in spec["versions"] if entry["storage"])
            kind = Resource(GROUP, version, names["plural"], names["kind"], spec["scope"] == "Namespaced")
            objects = (await self._connection.list(kind))["items"]
            if objects:
                self._report_step(f"removing {len(objects)} {names['plural']}")
            for resource in objects:
                metadata = resource["metadata"]
                place = (kind, metadata.get("namespace", ""), metadata["name"])
                if metadata.get("finalizers"):
                    await self._patch(*place, {"metadata": {"finalizers": None}})
                await self._delete((kind, metadata["name"]), namespace=metadata.get("namespace", ""))
            await self._delete((CUSTOM_RESOURCE_DEFINITION, definition["metadata"]["name"]))

    async def _remove_annotations(self) -> None:
        """Remove the network's annotations and labels from Pods, Namespaces, Nodes and Services."""
        self._report_step("removing annotations")
        for kind in (POD, NAMESPACE, NODE, SERVICE):
            for resource in (await self._connection.list(kind))["items"]:
                metadata = resource["metadata"]
                gone = {
                    part: {key: None for key in metadata.get(part) or () if is_mark(key)}
                    for part in ("annotations", "labels")
                }
                if any(gone.values()):
                    await self._patch(kind, metadata.get("namespace", ""), metadata["name"], {"metadata": gone})

    async def _patch(self, kind: Resource, namespace: str, name: str, patch: dict[str, Any]) -> None:
        try:
            await self._connection.patch(kind, namespace, name, patch)
        except ApiError as error:
            if error.status != 404:
                raise

    async def _delete(
        self, *objects: tuple[Resource, str], namespace: str | None = None, propagation: str = "Background"
    ) -> None:
        for kind, name in objects:
            place = self._namespace if namespace is None else namespace
            try:
                delete_namespace = place if kind.namespaced else ""
                await self._connection.delete(kind, delete_namespace, name, propagation=propagation)
            except ApiError as error:
                if error.status != 404:
                    raise

    async def _wait_until(self, condition: str, ask: Callable[[], Any], ready: Callable[[Any], bool]) -> None:
        end = time.monotonic() + _DEADLINE
        while not ready(await ask()):
            if time.monotonic() > end:
                raise TimeoutError(f"timed out after {_DEADLINE:g} s waiting until {condition}")
            await asyncio.sleep(0.5)


def is_mark(key: str) -> bool:
    """Return whether an annotation or label key belongs to the network, as `ovn.kubernetes.io/…` does."""
    domain = key.partition("/")[0]
    return domain.endswith(("ovn.kubernetes.io", "ovn.ovnbridge.io", "provider-network.kubernetes.io", "kube-ovn.io"))


def cleaner(image: str, *options: str, directories: Mapping[str, str] | None = None) -> dict[str, Any]:
    """Return a DaemonSet that cleans each node and then becomes ready. `options` are passed to `uninstall --node`.

    `directories` replace the default host directories, by volume name.
    """
    directories = directories or {}
    origin = posixpath.dirname(directories.get("configuration", "/etc/origin/openvswitch"))  # /etc may be read-only
    places = {
        "run": "/run/openvswitch",
        "configuration": "/etc/origin/openvswitch",
        "databases": f"{origin}/ovn",
        "keys": f"{origin}/ovs_ipsec_keys",
        "net-d": "/etc/cni/net.d",
        "plug-ins": "/opt/cni/bin",
        **directories,
    }
    inside = {
        **places,
        "configuration": "/etc/openvswitch",
        "databases": "/etc/ovn",
        "keys": os.fspath(KEYS),
        "net-d": "/host/net.d",
        "plug-ins": "/host/bin",
    }
    clean = " ".join(("ovnbridge uninstall --node --cni-conf-dir=/host/net.d --cni-bin-dir=/host/bin", *options))
    container = {
        "name": "clean",
        "image": image,
        "command": ["sh", "-c", f"{clean} && touch /tmp/clean && exec sleep infinity"],
        "securityContext": {"privileged": True},
        "readinessProbe": {"exec": {"command": ["test", "-e", "/tmp/clean"]}, "periodSeconds": 1},
        "volumeMounts": [{"name": name, "mountPath": path} for name, path in inside.items()],
    }
    labels = {"app": CLEANER}
    pod = {
        "hostNetwork": True,
        "tolerations": [{"operator": "Exists"}],
        "automountServiceAccountToken": False,
        "terminationGracePeriodSeconds": 0,
        "containers": [container],
        "volumes": [
            {"name": name, "hostPath": {"path": path, "type": "DirectoryOrCreate"}} for name, path in places.items()
        ],
    }
    return {
        "apiVersion": DAEMON_SET.api_version,
        "kind": DAEMON_SET.kind,
        "metadata": {"name": CLEANER, "labels": labels},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
    }


def add_command(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Add `uninstall`."""
    parser = subparsers.add_parser(
        "uninstall",
        help="remove ovnbridge or Kube-OVN from a cluster",
        description="Removes workloads, subnets and addresses, and everything that the network has left on the nodes.",
    )
    parser.add_argument("--yes", action="store_true", help="confirm the removal; required")
    parser.add_argument(
        "--keep-pods",
        action="store_true",
        help="remove only the network's components; pods keep their addresses for the next installation",
    )
    parser.add_argument(
        "-n",
        "--namespace",
        default=os.environ.get("KUBE_OVN_NS", ""),
        help="namespace of the installation (default: $KUBE_OVN_NS, $POD_NAMESPACE or kube-system)",
    )
    parser.add_argument("--kubeconfig", default="")
    parser.add_argument("--node", action="store_true", help="clean only the host that this command runs on")
    parser.add_argument("--cni-conf-dir", type=Path, default=Path("/etc/cni/net.d"))
    parser.add_argument("--cni-bin-dir", type=Path, default=Path("/opt/cni/bin"))
    add_option(parser)
    parser.set_defaults(run=_run)


class Outcome(msgspec.Struct, frozen=True):
    """The result of `uninstall`: whether it completed, the steps taken, and a final message."""

    done: bool
    steps: list[str]
    message: str = ""


def _run(values: argparse.Namespace) -> int:
    """Clean this node with `--node`. Otherwise uninstall from the cluster, which needs `--yes`."""
    steps: list[str] = []

    def report_step(step: str) -> None:
        """Print a step immediately, because each can take minutes."""
        steps.append(step)
        print(step, file=sys.stderr if values.output == "json" else sys.stdout)

    if values.node:
        from ovnbridge.node.uninstall import clean_node, clean_rules

        cleanup = clean_rules() if values.keep_pods else clean_node(values.cni_conf_dir, values.cni_bin_dir)
        for step in cleanup:
            report_step(step)
        done = True
        message = ""
    elif not values.yes:
        effect = "and no pod can start until one is installed" if values.keep_pods else "with all subnets and addresses"
        done = False
        message = f"This removes the network from the cluster, {effect}. Add --yes to proceed."
    else:
        done, message = asyncio.run(_uninstall(values, report_step))
    exit_status = 0 if done else FAILED
    ending = Outcome(done, steps, message)
    result = Result(ending, lambda outcome: outcome.message.splitlines(), exit_status)
    return show(result, values.output)


async def _other_namespace(connection: Connection, namespace: str) -> str | None:
    """Return a namespace that has the node agents, if this one has none. Raises ApiError."""
    by_name = {"fieldSelector": "metadata.name=kube-ovn-cni"}
    agents = await connection.list(DAEMON_SET, params=by_name)
    namespaces = {agent["metadata"]["namespace"] for agent in agents["items"]}
    return None if namespace in namespaces else min(namespaces, default=None)


async def _uninstall(values: argparse.Namespace, report_step: Callable[[str], None]) -> tuple[bool, str]:
    """Return whether the uninstallation finished, and the message for the user."""
    try:
        connection = await Connection.open(kubeconfig=values.kubeconfig or None)
        try:
            namespace = values.namespace or os.environ.get("POD_NAMESPACE") or "kube-system"
            # In a wrong namespace, the command would delete all subnets and addresses under the running components.
            other = None if values.namespace else await _other_namespace(connection, namespace)
            if other:
                return False, f"ovnbridge uninstall: the agents run in {other}, not in {namespace}. Give --namespace."
            uninstaller = Uninstaller(connection, namespace, report_step)
            if values.keep_pods:
                await uninstaller.hand_over()
            else:
                await uninstaller.run()
        finally:
            await connection.close()
    except (ApiError, TimeoutError) as error:
        return False, f"ovnbridge uninstall: {error}\nFix the cause and run the command again to continue."
    if values.keep_pods:
        return True, "ready for ovnbridge or Kube-OVN to be installed; until then no pod can start"
    return True, "nothing is left; install another network plug-in, then restart the pods"
