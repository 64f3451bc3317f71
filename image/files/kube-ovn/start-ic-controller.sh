#!/bin/sh
# The controller of interconnection.
set -eu
# shellcheck source=image/files/kube-ovn/common.sh
. /kube-ovn/common.sh
exec ovnbridge --role=ic-controller "$@"
