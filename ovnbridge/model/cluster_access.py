"""The annotations and the condition of a Vpc with cluster access."""

from __future__ import annotations

from typing import Final

CLUSTER_ACCESS: Final = "ovnbridge.io/cluster-access"
IMPORTS: Final = "ovnbridge.io/imports"
CONDITION: Final = "ClusterAccess"
