"""ovnbridge connects Kubernetes to OVN. See docs/architecture.md for the design."""

from ovnbridge import _moved

__version__ = "0.2.0"

_moved.install()
