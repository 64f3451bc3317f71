#!/bin/sh
# What the entry points of Kube-OVN's manifests share. docs/install/kube-ovn-manifests.md lists them.

# Older manifests have another name for the first variable, and some pods lack the second.
export NODE_NAME="${NODE_NAME:-${KUBE_NODE_NAME:-}}"
export POD_NAMESPACE="${POD_NAMESPACE:-$(cat /var/run/secrets/kubernetes.io/serviceaccount/namespace 2> /dev/null)}"

# exec_with_capabilities COMMAND…: the manifests add capabilities to containers that do not run as root. A process gets
# those only from a file, and ./setpriv has them. It passes on the ones that the container is allowed to have.
exec_with_capabilities() {
    [ "$(id -u)" != 0 ] || exec "$@"
    allowed=0x$(awk '$1 == "CapBnd:" { print $2 }' /proc/self/status)
    capabilities=-all
    for capability in net_bind_service:10 net_admin:12 net_raw:13 sys_module:16 sys_nice:23; do
        [ $((allowed >> ${capability#*:} & 1)) = 0 ] || capabilities=$capabilities,+${capability%:*}
    done
    if ! /kube-ovn/setpriv "--inh-caps=$capabilities" "--ambient-caps=$capabilities" true; then
        echo "warning: this container gets no capabilities. Allow privilege escalation, or run it as root" >&2
        exec "$@"
    fi
    exec /kube-ovn/setpriv "--inh-caps=$capabilities" "--ambient-caps=$capabilities" "$@"
}

# answers SOCKET: a daemon answers between two iterations of its main loop, which take long in a large cluster.
answers() { ovs-appctl -T 45 -t "$1" version > /dev/null; }

# serves SOCKET DATABASE: the server is standalone, or a member of a Raft cluster with a quorum.
serves() {
    status=$(ovs-appctl -T 45 -t "$1" cluster/status "$2" 2>&1) || true
    case $status in
        *"Status: cluster member"* | *"not a valid command"*) ;;
        *) echo "$2: $status" >&2; return 1 ;;
    esac
}
