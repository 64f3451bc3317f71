"""Applies the rate limits and netem settings of pod annotations, including changes to running pods."""
