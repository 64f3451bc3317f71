"""The kubelet stand-in. A pod is a network namespace, set up by the real CNI plug-in, with processes or servers."""
