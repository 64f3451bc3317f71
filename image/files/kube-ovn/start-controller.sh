#!/bin/sh
# The controller. It writes its own copy of kube-ovn-tls, whose mount is read-only.
set -eu
# shellcheck source=image/files/kube-ovn/common.sh
. /kube-ovn/common.sh
image=$(python3 -m ovnbridge.ovn.own_image)
exec ovnbridge --role=controller --vpc-source-routes=false "--image=$image" \
    --ovn-db-private-key=/tmp/tls/key --ovn-db-certificate=/tmp/tls/cert --ovn-db-ca-cert=/tmp/tls/cacert "$@"
