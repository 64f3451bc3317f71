# What release 0.5.0 needs on these machines. It does not find the plug-ins of Debian's containerd by itself, and it
# requests more than their one processor.
cni_conf: {CNI_BIN_DIR: /usr/lib/cni}
ovn-central: {requests: {cpu: 20m}}
