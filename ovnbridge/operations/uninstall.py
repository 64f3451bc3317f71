"""`ovnbridge uninstall`: takes ovnbridge, or Kube-OVN, off a cluster, and leaves nothing.

In an order in which nobody puts back what was removed: first who writes, then the agents and daemons of the nodes, then
what these have left (a DaemonSet of ours cleans each node), then the objects, whose finalizers nobody would remove any
more, and their definitions. Pods that ran keep running without a network until the next one restarts them.

With `--keep-pods` it only ends who runs the network, so that the other of the two can be installed: Open vSwitch goes
on forwarding with what it knows.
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
    (DEPLOYMENT, "kube-ovn-webhook"),
    (DEPLOYMENT, "kube-ovn-monitor"),
)
_PINGER: Final = (DAEMON_SET, "kube-ovn-pinger")
"""Its pods have a network of their own, so they end only while the agents work."""
_AGENTS: Final = tuple((DAEMON_SET, name) for name in ("kube-ovn-cni", "kube-ovn-speaker", "ovs-ipsec"))
_SWITCH: Final = (DAEMON_SET, "ovs-ovn")
_OVN_CONTROLLER: Final = (DAEMON_SET, "ovn-controller")
_CENTRAL: Final = ((DEPLOYMENT, "ovn-central"), (DAEMON_SET, "ovn-central"))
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
    "kube-ovn-cni",
    "kube-ovn-app",
    "kube-ovn-webhook",
    "kube-ovn-pinger",
    "kube-ovn-speaker",
)
_OTHER_ROLES: Final = ("ovn-leases", "kube-ovn-cni-config")
_OWN: Final = ((SERVICE_ACCOUNT, CLEANER), (_CLUSTER_BINDING, CLEANER))
"""What manifests/uninstall.yaml runs this with."""
_REST: Final = (
    *((SERVICE, name) for name in ("ovn-nb", "ovn-sb", "ovn-northd", "kube-ovn-webhook", "kube-ovn-monitor")),
    *((SERVICE, name) for name in ("kube-ovn-controller", "kube-ovn-cni", "kube-ovn-pinger")),
    *((_SECRET, name) for name in ("kube-ovn-tls", "kube-ovn-webhook-serving-cert")),
    *((_SECRET, name) for name in ("ovnbridge-ovn-ca", "ovnbridge-node-ca", "ovn-ipsec-ca")),
    (CONFIG_MAP, "ovn-ipsec-ca"),
    (_LEASE, "kube-ovn-controller"),
    (_POLICY_BINDING, "kube-ovn-cni"),
    (_POLICY, "kube-ovn-cni"),
    *((kind, name) for name in (*_ACCOUNTS, *_OTHER_ROLES) for kind in (_BINDING, _ROLE, _CLUSTER_BINDING)),
    *((_CLUSTER_ROLE, f"system:{name}") for name in _ACCOUNTS),
    *((SERVICE_ACCOUNT, name) for name in _ACCOUNTS),
    *_OWN,
)


class Uninstaller:
    """One run, in one namespace; `say` hears what is being done."""

    def __init__(self, connection: Connection, namespace: str, say: Callable[[str], None]) -> None:
        self._connection = connection
        self._namespace = namespace
        self._say = say
        self._directories: dict[str, str] = {}

    async def run(self) -> None:
        """Remove everything; a second run does the rest of a first one. Raises ApiError, TimeoutError."""
        image, self._directories = await self._image(), await self._host_directories()
        await self._delete((_HOOK, "kube-ovn-webhook"))
        await self._end([_PINGER])
        await self._end(_WRITERS)
        await self._end([*_AGENTS, _OVN_CONTROLLER, _SWITCH])
        await self._end(_CENTRAL)
        if image:
            await self._clean_nodes(image)
        await self._objects()
        await self._marks()
        await self._delete(*_REST)

    async def hand_over(self) -> None:
        """End who runs the network, and leave pods, addresses, databases and Open vSwitch to who is installed next.

        Raises ApiError, TimeoutError.
        """
        image, self._directories = await self._image(), await self._host_directories()
        await self._delete((_HOOK, "kube-ovn-webhook"), (_POLICY_BINDING, "kube-ovn-cni"), (_POLICY, "kube-ovn-cni"))
        await self._end([_PINGER])
        await self._end(_WRITERS)
        await self._end([*_AGENTS, _OVN_CONTROLLER])
        await self._end(_CENTRAL)
        if "ovnbridge" in image:  # Kube-OVN's rules stay until our agents have made theirs
            await self._clean_nodes(image, "--keep-pods")
        switch = await self._app(*_SWITCH)
        await self._delete(_SWITCH, propagation="Orphan")  # the next DaemonSet of that name adopts its pods
        # It counts its generations from 1 too, and would take pods of the same number for up to date.
        for pod in await self._pods({switch or "ovs"}):
            outdated = {"metadata": {"labels": {"pod-template-generation": None}}}
            await self._patch(POD, self._namespace, pod["metadata"]["name"], outdated)
        await self._delete(*_OWN)

    async def _image(self) -> str:
        """The image that the agents run, which has all that is needed; empty when there is nothing any more. Where an
        earlier run has ended the agents but not cleaned the nodes, what comes after them has it."""
        for kind, name in (*_AGENTS, _SWITCH, *_CENTRAL, (DAEMON_SET, CLEANER)):
            try:
                found = await self._connection.get(kind, self._namespace, name)
                return str(found["spec"]["template"]["spec"]["containers"][0]["image"])
            except ApiError as error:
                if error.status != 404:
                    raise
        return ""

    async def _host_directories(self) -> dict[str, str]:
        """The directories that the installed workloads use on the nodes, by the cleaner's volume names."""
        found: dict[str, str] = {}
        for kind, name in ((DAEMON_SET, CLEANER), *_AGENTS, _SWITCH, *_CENTRAL):
            try:
                pod = (await self._connection.get(kind, self._namespace, name))["spec"]["template"]["spec"]
            except ApiError as error:
                if error.status != 404:
                    raise
                continue
            paths = {one["name"]: one["hostPath"]["path"] for one in pod.get("volumes", ()) if "hostPath" in one}
            for mount in (mount for one in pod["containers"] for mount in one.get("volumeMounts", ())):
                if mount["mountPath"] in _MOUNTS and mount["name"] in paths:
                    found[_MOUNTS[mount["mountPath"]]] = paths[mount["name"]]
        return found

    async def _end(self, workloads: Sequence[tuple[Resource, str]]) -> None:
        """Delete workloads and wait until their pods are gone."""
        self._say(f"ending {', '.join(sorted({name for _, name in workloads}))}")
        apps = {await self._app(kind, name) for kind, name in workloads} - {""}
        await self._delete(*workloads)
        if apps:
            await self._until("their pods are gone", lambda: self._pods(apps), lambda pods: not pods)

    async def _app(self, kind: Resource, name: str) -> str:
        try:
            found = await self._connection.get(kind, self._namespace, name)
        except ApiError as error:
            if error.status == 404:
                return ""
            raise
        return str(found["spec"]["selector"]["matchLabels"]["app"])

    async def _pods(self, apps: set[str]) -> list[dict[str, Any]]:
        selector = {"labelSelector": f"app in ({','.join(sorted(apps))})"}
        return list((await self._connection.list(POD, self._namespace, params=selector))["items"])

    async def _clean_nodes(self, image: str, *options: str) -> None:
        self._say("cleaning the nodes")
        await self._delete((DAEMON_SET, CLEANER))
        await self._connection.create(
            DAEMON_SET, self._namespace, cleaner(image, *options, directories=self._directories)
        )

        async def numbers() -> dict[str, Any]:
            return dict((await self._connection.get(DAEMON_SET, self._namespace, CLEANER)).get("status") or {})

        def all_ready(status: dict[str, Any]) -> bool:
            wanted = status.get("desiredNumberScheduled", 0)
            return "observedGeneration" in status and status.get("numberReady", 0) >= wanted > 0

        await self._until("every node is clean", numbers, all_ready)
        await self._end([(DAEMON_SET, CLEANER)])

    async def _objects(self) -> None:
        """Our kinds' objects, without their finalizers, and the definitions."""
        definitions = (await self._connection.list(CUSTOM_RESOURCE_DEFINITION))["items"]
        for definition in definitions:
            spec = definition["spec"]
            if spec["group"] != GROUP:
                continue
            names = spec["names"]
            version = next(one["name"] for one in spec["versions"] if one["storage"])
            kind = Resource(GROUP, version, names["plural"], names["kind"], spec["scope"] == "Namespaced")
            objects = (await self._connection.list(kind))["items"]
            if objects:
                self._say(f"removing {len(objects)} {names['plural']}")
            for found in objects:
                metadata = found["metadata"]
                place = (kind, metadata.get("namespace", ""), metadata["name"])
                if metadata.get("finalizers"):
                    await self._patch(*place, {"metadata": {"finalizers": None}})
                await self._delete((kind, metadata["name"]), namespace=metadata.get("namespace", ""))
            await self._delete((CUSTOM_RESOURCE_DEFINITION, definition["metadata"]["name"]))

    async def _marks(self) -> None:
        """Annotations and labels on objects of others."""
        self._say("removing annotations")
        for kind in (POD, NAMESPACE, NODE, SERVICE):
            for found in (await self._connection.list(kind))["items"]:
                metadata = found["metadata"]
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
                await self._connection.delete(kind, place if kind.namespaced else "", name, propagation=propagation)
            except ApiError as error:
                if error.status != 404:
                    raise

    async def _until(self, what: str, ask: Callable[[], Any], ready: Callable[[Any], bool]) -> None:
        end = time.monotonic() + _DEADLINE
        while not ready(await ask()):
            if time.monotonic() > end:
                raise TimeoutError(f"not within {_DEADLINE:g} s: {what}")
            await asyncio.sleep(0.5)


def is_mark(key: str) -> bool:
    """Whether an annotation's or label's key is the network's: `ovn.kubernetes.io/…`, `NAME.NAMESPACE.ovn.…`."""
    domain = key.partition("/")[0]
    return domain.endswith(("ovn.kubernetes.io", "provider-network.kubernetes.io", "kube-ovn.io"))


def cleaner(image: str, *options: str, directories: Mapping[str, str] | None = None) -> dict[str, Any]:
    """A pod on each node that cleans it, and then waits to be deleted; `options` are more of `uninstall --node`.

    `directories` replace the default directories of the host, by volume name.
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
        help="take ovnbridge or Kube-OVN off a cluster",
        description="Removes workloads, subnets and addresses, and everything that the network has left on the nodes.",
    )
    parser.add_argument("--yes", action="store_true", help="without this, nothing is done")
    parser.add_argument(
        "--keep-pods",
        action="store_true",
        help="remove only the network's components; pods keep their addresses for the next installation",
    )
    parser.add_argument("--namespace", default="kube-system")
    parser.add_argument("--kubeconfig", default="")
    parser.add_argument("--node", action="store_true", help="clean only the host that this command runs on")
    parser.add_argument("--cni-conf-dir", type=Path, default=Path("/etc/cni/net.d"))
    parser.add_argument("--cni-bin-dir", type=Path, default=Path("/opt/cni/bin"))
    add_option(parser)
    parser.set_defaults(run=_run)


class Outcome(msgspec.Struct, frozen=True):
    """The result: whether all is done, the steps that were taken, and the last words."""

    done: bool
    steps: list[str]
    message: str = ""


def _run(values: argparse.Namespace) -> int:
    steps: list[str] = []

    def tell(step: str) -> None:
        """Steps take minutes, so each is told at once."""
        steps.append(step)
        print(step, file=sys.stderr if values.output == "json" else sys.stdout)

    if values.node:
        from ovnbridge.node.uninstall import clean_node, clean_rules

        for step in clean_rules() if values.keep_pods else clean_node(values.cni_conf_dir, values.cni_bin_dir):
            tell(step)
        done, message = True, ""
    elif not values.yes:
        what = "no pod can start until it is installed again" if values.keep_pods else "with all subnets and addresses"
        done, message = False, f"This takes the network off the cluster, {what}. Add --yes to do it."
    else:
        done, message = asyncio.run(_uninstall(values, tell))
    result = Result(Outcome(done, steps, message), lambda outcome: outcome.message.splitlines(), 0 if done else FAILED)
    return show(result, values.output)


async def _uninstall(values: argparse.Namespace, tell: Callable[[str], None]) -> tuple[bool, str]:
    try:
        connection = await Connection.open(kubeconfig=values.kubeconfig or None)
        try:
            uninstaller = Uninstaller(connection, values.namespace, tell)
            await (uninstaller.hand_over() if values.keep_pods else uninstaller.run())
        finally:
            await connection.close()
    except (ApiError, TimeoutError) as error:
        return False, f"ovnbridge uninstall: {error}\nRun it again when that is mended: it does what is left."
    if values.keep_pods:
        return True, "ready for ovnbridge or Kube-OVN to be installed; until then no pod can start"
    return True, "nothing is left; pods that need a network have to be restarted with the next one"
