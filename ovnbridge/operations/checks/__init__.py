"""The checks of `doctor` and `status`."""
