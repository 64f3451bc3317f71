#!/bin/bash
# Stands in for Kube-OVN's ovn-central: both databases with Raft, and ovn-northd. The first member has the files already.
set -eu
remotes() { echo "tcp:[${NODE_IPS//,/]:$1,tcp:[}]:$1"; }
serve() {
    local file=/etc/ovn/ovn$1_db.db
    [ -e "$file" ] || ovsdb-tool join-cluster "$file" "$2" "tcp:[$POD_IP]:$(($3 + 2))" "tcp:[${NODE_IPS%%,*}]:$(($3 + 2))"
    ovsdb-server "--unixctl=/var/run/ovn/ovn$1_db.ctl" "--remote=punix:/var/run/ovn/ovn$1_db.sock" \
        "--remote=ptcp:$3:[$POD_IP]" "$file" &
}
trap 'kill $(jobs -p); wait; exit 0' TERM
serve nb OVN_Northbound 6641
serve sb OVN_Southbound 6642
ovn-northd "--ovnnb-db=$(remotes 6641)" "--ovnsb-db=$(remotes 6642)" &
wait
