# The settings of an egress gateway with `bgpConf: fabric` and `evpnConf: red`. See docs/guide/egress-gateway.md.
apiVersion: kubeovn.io/v1
kind: BgpConf
metadata:
  name: fabric
spec:
  localASN: 65002
  peerASN: 65001
  neighbours:
    - 172.31.0.1
---
apiVersion: kubeovn.io/v1
kind: EvpnConf
metadata:
  name: red
spec:
  vni: 70000
  routeTargets:
    - "65000:100"
