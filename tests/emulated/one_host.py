"""Starts OVN on this host, with the kernel datapath, a router, and the pods `pod1` to `pod4` on the switch `pods`."""

from __future__ import annotations

import os
import subprocess

_DIRECTORY = "/run/emulated-ovs"
_SETUP = """
modprobe -a openvswitch veth
mkdir -p $OVS_RUNDIR
for database in vswitch:conf ovn-nb:nb ovn-sb:sb; do
  schema=/usr/share/$([ $database = vswitch:conf ] && echo openvswitch || echo ovn)/${database%:*}.ovsschema
  name=${database#*:}
  ovsdb-tool create $OVS_RUNDIR/$name.db $schema
  ovsdb-server $OVS_RUNDIR/$name.db --remote=punix:$OVS_RUNDIR/$name.sock --unixctl=$OVS_RUNDIR/$name.ctl \\
    --detach --pidfile=$OVS_RUNDIR/$name.pid
done
ln -s $OVS_RUNDIR/conf.sock $OVS_RUNDIR/db.sock
ovs-vsctl --no-wait init "$@"
ovs-vswitchd --detach --pidfile
ovs-vsctl set Open_vSwitch . external_ids:system-id=here external_ids:ovn-remote=unix:$OVS_RUNDIR/sb.sock \\
  external_ids:ovn-encap-type=geneve external_ids:ovn-encap-ip=127.0.0.1
ovn-northd --ovnnb-db=unix:$OVS_RUNDIR/nb.sock --ovnsb-db=unix:$OVS_RUNDIR/sb.sock --detach --pidfile
ovn-controller unix:$OVS_RUNDIR/db.sock --detach --pidfile
ovn-nbctl ls-add pods
ovn-nbctl lr-add router -- lrp-add router to-pods 0a:00:00:00:00:fe 10.0.0.254/24
ovn-nbctl lsp-add pods to-router -- lsp-set-type to-router router -- lsp-set-addresses to-router router \\
  -- lsp-set-options to-router router-port=to-pods
for n in 1 2 3 4; do
  ip netns add pod$n
  ip link add port$n type veth peer name eth0 netns pod$n
  ip link set port$n up
  ip -n pod$n link set lo up
  ip -n pod$n link set eth0 address 0a:00:00:00:00:0$n up
  ip -n pod$n address add 10.0.0.$n/24 dev eth0
  ip -n pod$n route add default via 10.0.0.254
  ovn-nbctl lsp-add pods port$n -- lsp-set-addresses port$n "0a:00:00:00:00:0$n 10.0.0.$n"
  ovs-vsctl add-port br-int port$n -- set Interface port$n external_ids:iface-id=port$n
done
"""


def run(command, *arguments):
    """Run a shell command, and return its output."""
    return subprocess.run(
        ["sh", "-ec", command, "sh", *arguments], check=True, text=True, stdout=subprocess.PIPE
    ).stdout


def start(*settings):
    """`settings` are those of the Open_vSwitch row, as ovs-vsctl takes them."""
    for name in ("OVS_RUNDIR", "OVS_DBDIR", "OVS_LOGDIR", "OVN_RUNDIR", "OVN_LOGDIR"):
        os.environ[name] = _DIRECTORY
    os.environ["OVN_NB_DB"] = f"unix:{_DIRECTORY}/nb.sock"
    os.environ["OVN_SB_DB"] = f"unix:{_DIRECTORY}/sb.sock"
    run(_SETUP, *(("--", "set", "Open_vSwitch", ".", *settings) if settings else ()))
