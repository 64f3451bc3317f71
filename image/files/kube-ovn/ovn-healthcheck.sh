#!/bin/sh
# The probe of the container ovn-central.
set -eu
# shellcheck source=image/files/kube-ovn/common.sh
. /kube-ovn/common.sh
serves /run/ovn/ovnnb_db.ctl OVN_Northbound
serves /run/ovn/ovnsb_db.ctl OVN_Southbound
answers /run/ovn/ovn-northd.ctl
