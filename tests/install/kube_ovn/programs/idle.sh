#!/bin/bash
# Stands in for Kube-OVN's pinger and monitor.
trap 'exit 0' TERM
touch /tmp/ready
sleep infinity &
wait
