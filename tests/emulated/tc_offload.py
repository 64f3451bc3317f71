"""With `hw-offload`, OVN's flows go through TC. Without such a NIC, the kernel runs them in software."""

from __future__ import annotations

import subprocess

from one_host import run, start

from ovnbridge.operations.checks import offload

POLICY = """
ovn-nbctl acl-add pods to-lport 2 'outport == "port2" && ip4.src == 10.0.0.1' allow-related
ovn-nbctl --wait=hv acl-add pods to-lport 1 'outport == "port2" && ip' drop
"""


def pings(source, seconds):
    command = ["ip", "netns", "exec", source, "ping", "-c3", f"-w{seconds}", "10.0.0.2"]
    return "bytes from" in subprocess.run(command, capture_output=True, text=True).stdout


def checked_count_in_tc():
    """Return the number of flows in TC, after comparing the product's counts with that of Open vSwitch."""
    counts = offload.count(run("ovs-appctl dpctl/dump-flows -m"))
    print(offload.summary(counts))
    in_tc = run("ovs-appctl dpctl/dump-flows type=tc").count("actions:")
    assert counts.get(offload._IN_SOFTWARE, 0) == in_tc
    assert offload.OFFLOADED not in counts
    return in_tc


def main():
    run("modprobe -a cls_flower sch_ingress act_mirred act_gact act_ct act_pedit act_csum")
    start("other_config:hw-offload=true", "other_config:max-idle=600000")
    # A pod's router solicitation would add a flow between two dumps.
    run("ip -all netns exec sysctl -w net.ipv6.conf.all.disable_ipv6=1")
    # Only flows without conntrack go into TC on this kernel, so the first checks precede the policy.
    assert pings("pod1", 60)
    assert pings("pod3", 60)
    assert checked_count_in_tc() > 0
    assert "not_in_hw" in run("tc filter show dev port1 ingress protocol ip")

    run(POLICY)
    run("ovs-appctl revalidator/wait; ovs-appctl revalidator/wait")  # The first round may have begun before the change.
    assert pings("pod1", 60)
    assert not pings("pod3", 10)
    checked_count_in_tc()
    print("as it should be")


if __name__ == "__main__":
    main()
