#!/bin/bash
# Stands in for Kube-OVN's ovs-ovn: three daemons in one container, whose control sockets have their process IDs.
set -eu
schema=/usr/share/openvswitch/vswitch.ovsschema
database=/etc/openvswitch/conf.db
trap 'kill $(jobs -p); wait; exit 0' TERM
[ "$(ovsdb-tool needs-conversion $database $schema)" = no ] || ovsdb-tool convert $database $schema
ovsdb-server --pidfile --overwrite-pidfile --remote=punix:/var/run/openvswitch/db.sock $database &
ovs-vsctl --retry --no-wait set Open_vSwitch . "external_ids:ovn-remote=\"tcp:[${OVN_DB_IPS//,/]:6642,tcp:[}]:6642\""
ovs-vswitchd --pidfile --overwrite-pidfile --disable-system &
until ip link set br-phy up; do sleep 0.5; done
ip address flush dev eth1
ip address replace "172.31.0.${POD_IP##*.}/24" dev br-phy
ovn-controller --pidfile --overwrite-pidfile &
touch /tmp/ready
wait
