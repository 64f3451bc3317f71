"""Reads Kube-OVN's ConfigMaps for NAT gateways. The pods of LoadBalancer Services also have a setting there."""

from __future__ import annotations

import re
from typing import Final

from ovnbridge.compile.options import options
from ovnbridge.engine.feature import Kind
from ovnbridge.engine.reader import Reader
from ovnbridge.model.kube import ConfigMap
from ovnbridge.model.resource import CONFIG_MAP

SWITCH: Final = "ovn-vpc-nat-gw-config"
SETTINGS: Final = "ovn-vpc-nat-config"
KINDS: Final = tuple(Kind(CONFIG_MAP, ConfigMap, fields=f"metadata.name={name}") for name in (SWITCH, SETTINGS))
NODE_LABEL: Final = re.compile(r"\s*([\w./-]+)\s*:\s*([\w.-]*)\s*", re.ASCII)
"""One entry of a node selector, in Kube-OVN's form `key: value`."""


def setting(reader: Reader, name: str, key: str) -> str:
    """Return an entry of a ConfigMap in the controller's namespace. A missing entry is empty."""
    config_map = reader.get(ConfigMap, f"{options(reader).namespace}/{name}")
    if config_map is None:
        return ""
    return (config_map.data or {}).get(key, "")
