#!/bin/sh
# The container of ovs-ovn: Open vSwitch and ovn-controller.
set -eu
# shellcheck source=image/files/kube-ovn/common.sh
. /kube-ovn/common.sh
exec_with_capabilities python3 -m ovnbridge.ovn node
