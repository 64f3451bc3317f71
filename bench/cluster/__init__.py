"""The scenario `cluster`: the whole chain from the API server to packets, with up to 100,000 pods."""
