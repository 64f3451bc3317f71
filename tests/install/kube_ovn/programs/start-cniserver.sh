#!/bin/bash
# Stands in for Kube-OVN's agent. Like it, it waits for Kube-OVN's own Open vSwitch, and then sets up the node.
set -eu
trap 'exit 0' TERM
until ovs-appctl -T 5 -t ovsdb-server version; do sleep 1; done
read -r _ address mac gateway < <(grep "^$(hostname) " /kube-ovn/addresses)
until ip link set ovn0 address "$mac" up; do sleep 1; done
ip address replace "$address" dev ovn0
for subnet in 10.16.0.0/16 10.32.0.0/24 10.33.0.0/24 10.35.0.0/24; do
    ip route replace $subnet via "$gateway" dev ovn0 proto static src "$POD_IP"
done
if ! iptables-save -t nat | grep -q OVN-POSTROUTING; then
    ipset restore -exist < /kube-ovn/ipsets
    sed "s/172.30.0.101/$POD_IP/" /kube-ovn/iptables | iptables-restore --noflush
fi
touch /tmp/ready
sleep infinity &
wait
