#!/bin/sh
# The monitor.
set -eu
# shellcheck source=image/files/kube-ovn/common.sh
. /kube-ovn/common.sh
exec ovnbridge --role=monitor "$@"
