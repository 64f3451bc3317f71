# For nodes without the module openvswitch: the userspace datapath, with a separate interface for tunnels.
ovnbridge: {datapath: netdev, tunnelInterface: eth1}
