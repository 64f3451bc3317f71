# The agents implement Services on the nodes. Set the API server's own address: its Service does not work yet.
ovnbridge:
  kubeProxyReplacement: true
  apiServer: {host: 192.168.0.10, port: 6443}
