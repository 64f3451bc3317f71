#!/bin/bash
# Stands in for Kube-OVN's controller. It only creates the port group of the policy app/locked, without any ACL.
set -eu
trap 'exit 0' TERM
nbctl() { ovn-nbctl --timeout=10 "--db=tcp:${OVN_DB_IPS//,/:6641,tcp:}:6641" "$@"; }
until groups=$(nbctl --bare --columns=name find Port_Group external_ids:np=app/locked); do sleep 1; done
[ -n "$groups" ] || nbctl create Port_Group name=locked.app external_ids:np=app/locked
touch /tmp/ready
sleep infinity &
wait
