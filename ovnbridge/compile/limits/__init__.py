"""Reports the known limits (`docs/reference/limits.md`) on the objects that they affect."""
