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


def main():
    run("modprobe -a cls_flower sch_ingress act_mirred act_gact act_ct act_pedit act_csum")
    run("sysctl -w net.ipv6.conf.default.disable_ipv6=1 net.core.devconf_inherit_init_net=1")  # no unasked packets
    start("other_config:hw-offload=true", "other_config:max-idle=600000")
    # Only flows without conntrack go into TC on this kernel, so these checks precede the policy.
    assert pings("pod1", 60)
    assert pings("pod3", 60)
    counts = offload.count(run("ovs-appctl dpctl/dump-flows -m"))
    print(offload.summary(counts))
    in_tc = run("ovs-appctl dpctl/dump-flows type=tc").count("actions:")
    assert counts[offload._IN_SOFTWARE] == in_tc > 0
    assert offload.OFFLOADED not in counts
    assert "not_in_hw" in run("tc filter show dev port1 ingress protocol ip")

    run(POLICY)
    run("ovs-appctl revalidator/wait; ovs-appctl revalidator/wait")  # The first round may have begun before the change.
    assert pings("pod1", 60)
    assert not pings("pod3", 10)
    print("as it should be")


if __name__ == "__main__":
    main()
