"""ovnbridge joins Kubernetes to OVN; see docs/architecture.md for the flow."""

from ovnbridge import _moved

__version__ = "0.2.0"

_moved.install()
