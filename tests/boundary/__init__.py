"""Tests the four rules of a tenant's boundary without packets."""
