# Release 0.5.0 does not find the directory of Debian's containerd by itself.
cni_conf: {CNI_BIN_DIR: /usr/lib/cni}
