"""The scenarios that CI runs."""

FIXED_SEEDS = (395, 245, 113, 310)
