"""Keeps the Python names of earlier releases working. ovnbridge itself uses none of them."""
