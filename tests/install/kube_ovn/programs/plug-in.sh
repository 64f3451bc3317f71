#!/bin/bash
# Stands in for Kube-OVN's CNI plug-in and agent: gives a recorded pod its recorded address, with Kube-OVN's names.
set -eu
if [ "$CNI_COMMAND" != ADD ]; then
    echo '{"cniVersion": "0.3.1", "supportedVersions": ["0.3.1"]}'
    exit 0
fi
argument() { tr ';' '\n' <<< "$CNI_ARGS" | sed -n "s/^$1=//p"; }
pod=$(argument K8S_POD_NAME)
namespace=$(argument K8S_POD_NAMESPACE)
read -r _ address mac gateway < <(grep "^$pod.$namespace " /etc/origin/addresses)
link=${CNI_CONTAINERID:0:12}_h
inside() { nsenter "--net=$CNI_NETNS" "$@"; }
{
    ip link add "$link" mtu 1400 up type veth peer name eth0 mtu 1400 address "$mac" netns "$CNI_NETNS"
    inside ethtool -K eth0 tx off
    inside ip address add "$address" dev eth0
    inside ip link set eth0 up
    inside ip route add default via "$gateway"
    ovs-vsctl --db=unix:/run/openvswitch/db.sock add-port br-int "$link" -- set Interface "$link" \
        "external_ids:iface-id=$pod.$namespace" "external_ids:ip=${address%/*}" "external_ids:pod_name=$pod" \
        "external_ids:pod_namespace=$namespace" "external_ids:pod_netns=$CNI_NETNS" external_ids:vendor=kube-ovn
} >&2
echo "{\"cniVersion\": \"0.3.1\", \"interfaces\": [{\"name\": \"eth0\", \"sandbox\": \"$CNI_NETNS\"}],
    \"ips\": [{\"version\": \"4\", \"address\": \"$address\", \"interface\": 0}]}"
