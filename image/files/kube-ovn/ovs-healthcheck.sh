#!/bin/sh
# The probe of the container of ovs-ovn.
set -eu
# shellcheck source=image/files/kube-ovn/common.sh
. /kube-ovn/common.sh
[ -e "${TMPDIR:-/tmp}/ovnbridge-started" ] || { echo "the previous pod still runs Open vSwitch" >&2; exit 1; }
for daemon in ovsdb-server ovs-vswitchd ovn-controller; do
    answers "/run/openvswitch/$daemon.ctl"
done
