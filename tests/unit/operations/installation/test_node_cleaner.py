"""The cleaner's pod gets the installation's own directories, and cleans only when nothing needs the rules."""

from __future__ import annotations

import subprocess

import pytest

from ovnbridge.model.resource import DAEMON_SET
from ovnbridge.operations.installation import cleaner, parts
from ovnbridge.operations.installation.hand_over import HandOver
from tests.support.installations import OTHER, OVNBRIDGE, SYSTEM, workload


def host_paths(manifest):
    """Return the host's directory for each of the container's."""
    pod = parts.pod_spec(manifest)
    volumes = {volume["name"]: volume["hostPath"] for volume in pod["volumes"]}
    assert {volume["type"] for volume in volumes.values()} == {"DirectoryOrCreate"}
    return {mount["mountPath"]: volumes[mount["name"]]["path"] for mount in pod["containers"][0]["volumeMounts"]}


def mounting(name, paths, **pod):
    volumes = [{"name": f"v{number}", "hostPath": {"path": path}} for number, path in enumerate(paths.values())]
    mounts = [{"name": f"v{number}", "mountPath": path} for number, path in enumerate(paths)]
    container = {
        "name": "main",
        "image": OVNBRIDGE,
        "volumeMounts": [*mounts, {"name": "own", "mountPath": "/etc/ovn"}],
    }
    return workload(
        "DaemonSet", name, containers=[container], volumes=[*volumes, {"name": "own", "emptyDir": {}}], **pod
    )


def test_the_default_directories_are_kube_ovns():
    assert host_paths(cleaner.cleaner(OVNBRIDGE)) == {
        "/run/openvswitch": "/run/openvswitch",
        "/etc/openvswitch": "/etc/origin/openvswitch",
        "/etc/ovn": "/etc/origin/ovn",
        "/etc/ovs_ipsec_keys": "/etc/origin/ovs_ipsec_keys",
        "/host/net.d": "/etc/cni/net.d",
        "/host/bin": "/opt/cni/bin",
    }


@pytest.mark.parametrize("prefix", ["", "/host"])
async def test_a_second_run_finds_the_image_and_the_directories_in_the_first_ones_cleaner(cluster, prefix):
    secrets = [{"name": "registry"}]
    of_agent = {f"{prefix}/etc/cni/net.d": "/k3s/net.d", f"{prefix}/opt/cni/bin": "/k3s/bin", "/home": "/home"}
    of_switch = {"/etc/openvswitch": "/var/ovs", "/etc/ovn": "/data/ovn", "/etc/ovs_ipsec_keys": "/data/keys"}
    installed = [mounting("kube-ovn-cni", of_agent, imagePullSecrets=secrets), mounting("ovs-ovn", of_switch)]
    assert not await HandOver(cluster, parts.Installation([], []), print).start_cleaner()
    uids = set()
    for objects in (installed, []):
        assert await HandOver(cluster, parts.Installation(objects, []), print).start_cleaner()
        found = await cluster.find(DAEMON_SET, "ovnbridge-uninstall")
        cni = {"/host/net.d": "/k3s/net.d", "/host/bin": "/k3s/bin"}
        assert host_paths(found) == {"/run/openvswitch": "/run/openvswitch", **of_switch, **cni}
        assert (parts.image_of(found), parts.pod_spec(found)["imagePullSecrets"]) == (OVNBRIDGE, secrets)
        uids.add(found["metadata"]["uid"])
    assert len(uids) == 2, "the first one's pods may be Ready without having cleaned all"


async def test_only_the_nodes_of_the_agents_are_cleaned(cluster):
    await cluster.store(workload("DaemonSet", "kube-ovn-cni", OVNBRIDGE, nodeSelector={"network": "ovn"}))
    assert await HandOver(cluster, await parts.find(cluster), print).start_cleaner()
    assert parts.pod_spec(await cluster.find(DAEMON_SET, cleaner.CLEANER))["nodeSelector"] == {"network": "ovn"}


def test_the_pod_may_change_the_host_but_not_the_cluster_and_is_ready_only_afterwards():
    manifest = cleaner.cleaner(OTHER, "--keep-pods")
    pod = parts.pod_spec(manifest)
    (container,) = pod["containers"]
    assert (pod["automountServiceAccountToken"], container["securityContext"]) == (False, {"privileged": True})
    assert (pod["hostPID"], parts.pod_spec(cleaner.cleaner(OTHER))["hostPID"]) == (True, True), "it finds the runtime"
    assert container["readinessProbe"]["exec"]["command"] == ["test", "-e", "/tmp/clean"]
    assert manifest["spec"]["selector"] == {"matchLabels": {"app": "ovnbridge-uninstall"}}
    assert manifest["spec"]["template"]["metadata"] == {"labels": {"app": "ovnbridge-uninstall"}}


CLEAN = "ovnbridge uninstall --node --cni-conf-dir=/host/net.d --cni-bin-dir=/host/bin"
ENDING = ["touch /tmp/clean", "sleep infinity"]


@pytest.mark.parametrize(
    ("options", "host", "expected"),
    [
        ((), {}, [CLEAN, *ENDING]),
        ((), {"FAILS": "ovnbridge"}, [CLEAN]),
        (("--keep-pods",), {"USED": "ovn40subnets"}, [f"{CLEAN} --keep-pods", *ENDING]),
        (("--keep-pods",), {"USED": "ovn60subnets"}, [f"{CLEAN} --keep-pods", *ENDING]),
        (("--keep-pods",), {"USED": "ovn40subnets", "ROLE": "cni"}, ENDING),
        (("--keep-pods",), {"ROLE": "cni"}, ENDING),
        (("--keep-pods",), {"ROLE": "pinger"}, ["sleep 1"]),
    ],
)
def test_the_script_on_a_host_of_stand_ins(tmp_path, options, host, expected):
    """Each program prints its command line. `sleep` ends the script."""
    programs = {
        "ovnbridge": 'echo ovnbridge "$@"; [ "$FAILS" != ovnbridge ]',
        "touch": 'echo touch "$@"',
        "sleep": 'echo sleep "$@"; [ "$1" = infinity ] || kill $PPID',
        "ipset": '[ "$3" = "$USED" ] && echo "References: 2" || echo "References: 0"',
    }
    for name, script in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    *shell, script = parts.command_line(cleaner.cleaner(OVNBRIDGE, *options))
    for process, command_line in (("1", f"ovnbridge\0--role={host.get('ROLE')}"), ("2", script)):
        (tmp_path / process).mkdir()
        (tmp_path / process / "cmdline").write_text(command_line)
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin", **host}
    command = [*shell, script.replace("/proc/", "./")]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert done.stdout.splitlines() == expected


@pytest.mark.parametrize(
    "status",
    [
        {"desiredNumberScheduled": 2, "numberReady": 2},
        {"observedGeneration": 1},
        {"observedGeneration": 1, "desiredNumberScheduled": 1},
        {"observedGeneration": 1, "desiredNumberScheduled": 2, "numberReady": 1},
    ],
)
async def test_the_nodes_are_clean_only_when_each_has_a_ready_pod(cluster, status):
    cluster.patience = 0
    await cluster.store(workload("DaemonSet", "clean") | {"status": status})
    with pytest.raises(TimeoutError, match=f"kubectl -n {SYSTEM} get pod -l app=clean"):
        await cleaner.wait_until_ready(cluster, "clean", "all are clean")
    done = {"observedGeneration": 1, "desiredNumberScheduled": 1, "numberReady": 1}
    await cluster.store(workload("DaemonSet", "clean") | {"status": done})
    await cleaner.wait_until_ready(cluster, "clean", "all are clean")


def test_the_cleaner_runs_in_the_hosts_network_on_each_node_whatever_its_taints():
    pod = parts.pod_spec(cleaner.cleaner(OVNBRIDGE))
    assert (pod["hostNetwork"], pod["tolerations"]) == (True, [{"operator": "Exists"}])
