"""Real nodes: containerd and the kubelet on each machine, instead of the stand-ins of `ovnbridge_lab.kubelet`."""
