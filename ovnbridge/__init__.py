"""ovnbridge connects Kubernetes to OVN. See docs/develop/architecture.md for the design."""

from ovnbridge import _moved

__version__ = "0.3.0"

_moved.install()
