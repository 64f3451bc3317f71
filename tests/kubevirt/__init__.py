"""Virtual machines, against the recorded events of real KubeVirt."""
