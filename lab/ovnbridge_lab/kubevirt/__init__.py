"""A stand-in for KubeVirt's controllers. It writes their objects in their order, and runs and migrates a guest."""
