# Workloads with the commands, users, capabilities and mounts of Kube-OVN's, written from a description of them.
# The test fills in the image and the members. DATAPATH, TUNNEL_IFACE and /dev/net/tun are additions for the lab's nodes,
# whose kernel lacks the module openvswitch.
shared:
  - &pod
    hostNetwork: true
    tolerations: [{operator: Exists}]
    volumes:
      - {name: run-ovn, hostPath: {path: /run/ovn}}
      - {name: run-ovs, hostPath: {path: /run/openvswitch}}
      - {name: etc-ovn, hostPath: {path: /etc/origin/ovn}}
      - {name: etc-ovs, hostPath: {path: /etc/origin/openvswitch}}
      - {name: netns, hostPath: {path: /var/run/netns}}
      - {name: cni-bin, hostPath: {path: /opt/cni/bin}}
      - {name: cni-conf, hostPath: {path: /etc/cni/net.d}}
      - {name: tun, emptyDir: {}}
      - {name: tls, secret: {secretName: kube-ovn-tls, optional: true}}
  - &container
    image: $IMAGE
    env:
      - &ssl {name: ENABLE_SSL, value: "true"}
      - &bind {name: ENABLE_BIND_LOCAL_IP, value: "true"}
      - &members {name: OVN_DB_IPS, value: "$MEMBERS"}
      - &name {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
      - &namespace {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
      - &node {name: KUBE_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
      - &ip {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
      - &ips {name: POD_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
  - &init {name: hostpath-init, image: $IMAGE, securityContext: {runAsUser: 0, privileged: true}}
  - &run-ovn {name: run-ovn, mountPath: /var/run/ovn}
  - &run-ovs {name: run-ovs, mountPath: /var/run/openvswitch}
  - &etc-ovn {name: etc-ovn, mountPath: /etc/ovn}
  - &etc-ovs {name: etc-ovs, mountPath: /etc/openvswitch}
  - &tls {name: tls, mountPath: /var/run/tls}
objects:
  - apiVersion: v1
    kind: Service
    metadata: {name: ovn-nb}
    spec: {selector: {app: ovn-central, ovn-nb-leader: "true"}, ports: [{name: ovn-nb, port: 6641}]}
  - apiVersion: v1
    kind: Service
    metadata: {name: ovn-sb}
    spec: {selector: {app: ovn-central, ovn-sb-leader: "true"}, ports: [{name: ovn-sb, port: 6642}]}
  - apiVersion: v1
    kind: Service
    metadata: {name: ovn-northd}
    spec: {selector: {app: ovn-central, ovn-northd-leader: "true"}, ports: [{name: ovn-northd, port: 6643}]}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: ovn-central}
    spec:
      replicas: 3
      strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
      selector: {matchLabels: {app: ovn-central}}
      template:
        metadata: {labels: {app: ovn-central}}
        spec:
          <<: *pod
          serviceAccountName: ovn-ovs
          affinity:
            podAntiAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - {labelSelector: {matchLabels: {app: ovn-central}}, topologyKey: kubernetes.io/hostname}
          initContainers:
            - {<<: *init, command: [sh, -c, "chown -R nobody: /var/run/ovn /etc/ovn"], volumeMounts: [*run-ovn, *etc-ovn]}
          containers:
            - name: ovn-central
              image: $IMAGE
              command: [bash, /kube-ovn/start-db.sh]
              securityContext: {runAsUser: 65534, capabilities: {add: [NET_BIND_SERVICE, SYS_NICE]}}
              env: [*ssl, *bind, *name, *namespace, *ip, *ips, {name: NODE_IPS, value: "$MEMBERS"}]
              volumeMounts: [*run-ovn, *etc-ovn, *tls]
              readinessProbe: {exec: {command: [bash, /kube-ovn/ovn-healthcheck.sh]}, periodSeconds: 15, timeoutSeconds: 45}
  - apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: ovs-ovn}
    spec:
      updateStrategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
      selector: {matchLabels: {app: ovs}}
      template:
        metadata: {labels: {app: ovs}}
        spec:
          <<: *pod
          hostPID: true
          serviceAccountName: ovn-ovs
          initContainers:
            - <<: *init
              command: [sh, -xec, "chown -R nobody: /var/run/ovn /etc/openvswitch /var/run/openvswitch; iptables -V"]
              volumeMounts: [*run-ovn, *run-ovs, *etc-ovs]
            - <<: *init
              name: tun
              command: [sh, -c, "[ -e /tun/tun ] || mknod -m 666 /tun/tun c 10 200"]
              volumeMounts: [{name: tun, mountPath: /tun}]
          containers:
            - name: openvswitch
              image: $IMAGE
              command: [/kube-ovn/start-ovs.sh]
              securityContext:
                runAsUser: 65534
                capabilities: {add: [NET_ADMIN, NET_BIND_SERVICE, NET_RAW, SYS_MODULE, SYS_NICE, SYS_ADMIN]}
              env: [*ssl, *members, *name, *namespace, *node, *ip, {name: DATAPATH, value: netdev}, {name: TUNNEL_IFACE, value: eth1}]
              volumeMounts: [*run-ovn, *run-ovs, *etc-ovs, *tls, {name: tun, mountPath: /dev/net}]
              readinessProbe:
                exec: {command: [bash, /kube-ovn/ovs-healthcheck.sh]}
                initialDelaySeconds: 10
                periodSeconds: 5
                timeoutSeconds: 45
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: kube-ovn-controller}
    spec:
      strategy: {type: Recreate}
      selector: {matchLabels: {app: kube-ovn-controller}}
      template:
        metadata: {labels: {app: kube-ovn-controller}}
        spec:
          <<: *pod
          serviceAccountName: ovn
          containers:
            - <<: *container
              name: kube-ovn-controller
              args:
                - /kube-ovn/start-controller.sh
                - --default-cidr=10.16.0.0/16
                - --default-exclude-ips=
                - --pod-nic-type=veth-pair
                - --gc-interval=360
                - --logtostderr=false
                - --log_file=/var/log/kube-ovn/kube-ovn-controller.log
              securityContext: {runAsUser: 65534, capabilities: {add: [NET_BIND_SERVICE, NET_RAW]}}
              volumeMounts: [*tls]
              readinessProbe: {httpGet: {path: /readyz, port: 10660}, periodSeconds: 3, timeoutSeconds: 5}
  - apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: kube-ovn-cni}
    spec:
      selector: {matchLabels: {app: kube-ovn-cni}}
      template:
        metadata: {labels: {app: kube-ovn-cni}}
        spec:
          <<: *pod
          hostPID: true
          serviceAccountName: kube-ovn-cni
          initContainers:
            - <<: *init
              name: install-cni
              command: [/kube-ovn/install-cni.sh, --cni-conf-file=/kube-ovn/01-kube-ovn.conflist, --cni-conf-name=01-kube-ovn.conflist]
              env: [*ips]
              volumeMounts: [{name: cni-bin, mountPath: /opt/cni/bin}, {name: cni-conf, mountPath: /etc/cni/net.d}]
          containers:
            - <<: *container
              name: cni-server
              command: [bash, /kube-ovn/start-cniserver.sh]
              args: [--iface=br-phy, --encap-checksum=true, --kubelet-dir=/var/lib/kubelet, --alsologtostderr=true]
              securityContext:
                runAsUser: 0
                capabilities: {add: [NET_ADMIN, NET_BIND_SERVICE, NET_RAW, SYS_ADMIN, SYS_MODULE, SYS_NICE, SYS_PTRACE]}
              volumeMounts:
                - *run-ovn
                - *run-ovs
                - {<<: *etc-ovs, readOnly: true}
                - {name: netns, mountPath: /var/run/netns, mountPropagation: HostToContainer}
              readinessProbe: {httpGet: {path: /readyz, port: 10665}, periodSeconds: 7, timeoutSeconds: 5}
  - apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: kube-ovn-pinger}
    spec:
      selector: {matchLabels: {app: kube-ovn-pinger}}
      template:
        metadata: {labels: {app: kube-ovn-pinger}}
        spec:
          <<: *pod
          hostNetwork: false
          serviceAccountName: kube-ovn-app
          containers:
            - name: pinger
              image: $IMAGE
              command: [/kube-ovn/kube-ovn-pinger]
              args: [--external-address=, --external-dns=, --ds-namespace=kube-ovn]
              securityContext: {runAsUser: 65534, capabilities: {add: [NET_BIND_SERVICE, NET_RAW]}}
              env: [*name, *node, *ip, {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}]
              volumeMounts: [*run-ovn, *run-ovs, *etc-ovs]
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: kube-ovn-monitor}
    spec:
      strategy: {type: Recreate}
      selector: {matchLabels: {app: kube-ovn-monitor}}
      template:
        metadata: {labels: {app: kube-ovn-monitor}}
        spec:
          <<: *pod
          serviceAccountName: kube-ovn-app
          containers:
            - name: kube-ovn-monitor
              image: $IMAGE
              command: [/kube-ovn/start-ovn-monitor.sh]
              args: [--secure-serving=false, --enable-metrics=true]
              securityContext: {runAsUser: 65534}
              env: [*ssl, *bind, *node, *ip, *ips]
              volumeMounts: [*run-ovn, *etc-ovn, *tls]
              readinessProbe: {httpGet: {path: /readyz, port: 10661}, periodSeconds: 7, timeoutSeconds: 5}
