#!/bin/bash
# Stands in for Kube-OVN's controller. Like it, it is ready at once, deletes the groups of unknown policies, and writes
# the groups of the real ones about seven seconds later. The file `policies` has the recorded rows.
set -eu
trap 'exit 0' TERM
nbctl() { ovn-nbctl --timeout=30 "--db=tcp:${OVN_DB_IPS//,/:6641,tcp:}:6641" "$@"; }
until groups=$(nbctl --bare --columns=name list Port_Group); do sleep 1; done
touch /tmp/ready
if ! grep -qx locked.app <<< "$groups"; then
    for group in $groups; do
        [[ $group != *.ovnbridge ]] || nbctl pg-del "$group"
    done
    sleep 7
    eval "$(cat /kube-ovn/policies)"
fi
sleep infinity &
wait
