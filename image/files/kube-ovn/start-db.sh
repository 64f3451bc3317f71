#!/bin/sh
# The container ovn-central: NB, SB and northd.
set -eu
# shellcheck source=image/files/kube-ovn/common.sh
. /kube-ovn/common.sh
exec python3 -m ovnbridge.ovn central
