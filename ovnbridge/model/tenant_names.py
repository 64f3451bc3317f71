"""Calls a TenantNetwork's generated objects by the names that its owner knows, in text for people.

The Vpc `tn-team-main-7pohmyjowm` is the network `team/main`, and its Subnet for the entry `apps` is `team/main/apps`.
A generated name has that path with dashes, and its hash. So the path is the one way to put slashes back that gives the
same name. Only a name that was shortened needs the object's annotations.

A command, a match or an annotation in the text must keep working when someone copies it, so those stay as they are.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final, TypeAlias

from ovnbridge.model.public_objects import PUBLIC_ADDRESS, VPN, generated_name
from ovnbridge.model.tenant_objects import NAME_PREFIX, OWNER, SUBNET_NAME, vpc_name

Lookup: TypeAlias = Callable[[str, str], Any]
"""Returns the object of a kind and a name, or None."""
KEY: Final = "tenantNetworks"
"""The JSON key of the paths, by generated name."""
_NAME: Final = rf"{NAME_PREFIX}[a-z0-9.-]{{3,40}}-[a-z2-7]{{10}}"
_ANYWHERE: Final = re.compile(_NAME)
_TO_COPY: Final = r"`[^`]*`|kubectl [^;)]*"
_OF_HOLDER: Final = r"(?:pa|vpn)-[a-z0-9-]{3,30}-[a-z2-7]{10}"
_IN_PROSE: Final = re.compile(rf'{_TO_COPY}|(?<![\w./="-])({_NAME}|{_OF_HOLDER})(?![\w/-]|\.\w)')
_PATH: Final = re.compile(r"[a-z0-9-]+(/[a-z0-9.-]+){1,2}")


def path_of(name: str, lookup: Lookup | None = None) -> str:
    """Return the path of a generated name, or "" for any other name."""
    path = _from_hash(name)
    if path or lookup is None:
        return path
    found = lookup("Subnet", name) or lookup("Vpc", name)
    marks = (found.metadata.annotation(key) for key in (OWNER, SUBNET_NAME)) if found is not None else ()
    path = "/".join(filter(None, marks))
    return path if vpc_name(path) == name else ""


@lru_cache(maxsize=8192)
def _from_hash(name: str) -> str:
    readable = name.partition("-")[2].rpartition("-")[0]
    dashes = [at for at, character in enumerate(readable) if character == "-"]
    for places in itertools.chain(itertools.combinations(dashes, 1), itertools.combinations(dashes, 2)):
        path = "".join("/" if at in places else character for at, character in enumerate(readable))
        if name in (vpc_name(path), generated_name(PUBLIC_ADDRESS, path), generated_name(VPN, path)):
            return path
    return ""


def for_people(text: str, lookup: Lookup | None = None) -> str:
    """Return a text with paths in place of generated names."""
    if not any(prefix in text for prefix in (NAME_PREFIX, "pa-", "vpn-")):
        return text
    return _IN_PROSE.sub(lambda found: (found[1] and path_of(found[1], lookup)) or found[0], text)


def paths_in(text: str, lookup: Lookup | None = None) -> dict[str, str]:
    """Return the path of each generated name in a text."""
    paths = {name: path_of(name, lookup) for name in sorted(set(_ANYWHERE.findall(text)))}
    return {name: path for name, path in paths.items() if path}


def generated(typed: str) -> str:
    """Return the name of a Vpc or a Subnet that a user may have given as a path."""
    return vpc_name(typed) if _PATH.fullmatch(typed) else typed
