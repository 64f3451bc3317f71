#!/bin/sh
# The init container of kube-ovn-cni.
set -eu
# shellcheck source=image/files/kube-ovn/common.sh
. /kube-ovn/common.sh
exec ovnbridge --role=cni --install-cni-config --cni-bin-dir=/opt/cni/bin "$@"
