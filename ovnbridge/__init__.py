"""ovnbridge connects Kubernetes to OVN. See docs/develop/architecture.md for the design."""

from ovnbridge.compat import finder

__version__ = "0.6.0"

finder.install()
