"""ovnbridge connects Kubernetes to OVN. See docs/develop/architecture.md for the design."""

from ovnbridge.compat import moved

__version__ = "0.3.0"

moved.install()
