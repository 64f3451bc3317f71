"""Selects the cluster and user of a kubeconfig context, merging files by kubectl's rules.

`login` passes the selected entries to kubernetes-asyncio, which exposes neither them nor the impersonation fields.
"""

from __future__ import annotations

import base64
import binascii
import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final, TypeVar

import msgspec

from ovnbridge.former import former_names
from ovnbridge.kube.access import CredentialsError

_Value = TypeVar("_Value")


class Cluster(msgspec.Struct, frozen=True, kw_only=True, rename="kebab"):
    """An API server's address and TLS settings."""

    server: str = ""
    certificate_authority: str = ""
    certificate_authority_data: str = ""
    insecure_skip_tls_verify: bool = False
    tls_server_name: str = ""
    proxy_url: str = ""


class Variable(msgspec.Struct, frozen=True):
    """An environment variable of a plug-in."""

    name: str
    value: str = ""


class Plugin(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A program that prints an ExecCredential."""

    command: str
    api_version: str = "client.authentication.k8s.io/v1"
    args: tuple[str, ...] = ()
    env: tuple[Variable, ...] = ()
    provide_cluster_info: bool = False
    interactive_mode: str = "IfAvailable"


class AuthProvider(msgspec.Struct, frozen=True):
    """The legacy alternative to exec plug-ins. For `oidc`, the token that kubectl stored is used."""

    name: str = ""
    config: Mapping[str, str] = {}


class User(msgspec.Struct, frozen=True, kw_only=True, rename="kebab"):
    """The credentials of a user, and the identity that it impersonates."""

    client_certificate: str = ""
    client_certificate_data: str = ""
    client_key: str = ""
    client_key_data: str = ""
    token: str = ""
    token_file: str = msgspec.field(default="", name="tokenFile")
    username: str = ""
    password: str = ""
    exec: Plugin | None = None
    auth_provider: AuthProvider | None = None
    as_user: str = msgspec.field(default="", name="as")
    as_uid: str = ""
    as_groups: tuple[str, ...] = ()
    as_user_extra: Mapping[str, tuple[str, ...]] = {}


class _Pair(msgspec.Struct, frozen=True):
    cluster: str = ""
    user: str = ""


class _NamedCluster(msgspec.Struct, frozen=True):
    name: str
    cluster: Cluster = Cluster()


class _NamedUser(msgspec.Struct, frozen=True):
    name: str
    user: User = User()


class _NamedContext(msgspec.Struct, frozen=True):
    name: str
    context: _Pair = _Pair()


class _File(msgspec.Struct, frozen=True, kw_only=True, rename="kebab"):
    clusters: tuple[_NamedCluster, ...] = ()
    users: tuple[_NamedUser, ...] = ()
    contexts: tuple[_NamedContext, ...] = ()
    current_context: str = ""


def read(paths: str, context: str = "") -> tuple[Cluster, User]:
    """Return the cluster and user of a context, by default the current one, from the files of a search path.

    The first entry with a name wins, and missing files are skipped. Raises CredentialsError.
    """
    return select(_documents(paths), context)


def current_context(paths: str) -> str:
    """Return the name of the context that `read` takes by default. Raises CredentialsError."""
    names = (content.get("current-context") for _, content in _documents(paths) if isinstance(content, Mapping))
    return str(next(filter(None, names), ""))


def _documents(paths: str) -> list[tuple[Path, Any]]:
    listed = (Path(part).expanduser() for part in paths.split(os.pathsep) if part)
    existing = [path for path in listed if path.is_file()]
    if not existing:
        raise CredentialsError(f"no such kubeconfig: {paths}")
    import yaml  # imported late: it takes 1 MiB, and a pod does not need it

    from ovnbridge.kube import kubectl_yaml

    files = []
    for path in existing:
        try:
            first_document = next(kubectl_yaml.load_all(path.read_bytes()), None)  # kubectl ignores the others
            files.append((path.resolve().parent, first_document))
        except (OSError, ValueError, yaml.YAMLError) as error:
            raise CredentialsError(f"{path} cannot be read: {' '.join(str(error).split())}") from error
    return files


def select(files: Iterable[tuple[Path, Any]], context: str = "") -> tuple[Cluster, User]:
    """Select like `read`, from decoded files. Each comes with the base directory of its relative paths."""
    clusters: dict[str, Cluster] = {}
    users: dict[str, User] = {}
    contexts: dict[str, _Pair] = {}
    for directory, content in files:
        try:
            file = msgspec.convert(_without_nulls(content or {}), _File)
        except msgspec.ValidationError as error:
            raise CredentialsError(f"unusable configuration: not what a kubeconfig is ({error})") from error
        for cluster in file.clusters:
            clusters.setdefault(
                cluster.name, _with_absolute_paths(cluster.cluster, directory, ("certificate_authority",))
            )
        for user in file.users:
            users.setdefault(user.name, _with_absolute_paths(user.user, directory, _FILES_OF_USERS))
        for each in file.contexts:
            contexts.setdefault(each.name, each.context)
        context = context or file.current_context
    pair = _named(contexts, "context", context)
    return _named(clusters, "cluster", pair.cluster), _named(users, "user", pair.user) if pair.user else User()


_FILES_OF_USERS: Final = ("client_certificate", "client_key", "token_file")


def content(data: str, path: str) -> bytes:
    """Return the decoded base64 `data`, or else the content of `path`, or else nothing. Raises CredentialsError."""
    try:
        return (
            base64.b64decode("".join(data.split()), validate=True) if data else Path(path).read_bytes() if path else b""
        )
    except (binascii.Error, ValueError) as error:
        raise CredentialsError(f"unusable configuration: not base64 ({error})") from error
    except OSError as error:
        raise CredentialsError(f"{path} cannot be read: {error.strerror}") from error


def _named(known: Mapping[str, _Value], what: str, name: str) -> _Value:
    """Look up an entry. Raises CredentialsError, which lists the names that exist."""
    if name not in known:
        there = f"there are {', '.join(known)}" if known else "there is none"
        raise CredentialsError(f"unusable configuration: no {what} {name!r} ({there})")
    return known[name]


def _with_absolute_paths(value: Any, directory: Path, names: Iterable[str]) -> Any:
    """Resolve an entry's file paths, and a plug-in command that contains a slash, against `directory`."""
    changes = {name: str(directory / getattr(value, name)) for name in names if getattr(value, name)}
    plugin = getattr(value, "exec", None)
    if plugin is not None and "/" in plugin.command:
        changes["exec"] = msgspec.structs.replace(plugin, command=str(directory / plugin.command))
    return msgspec.structs.replace(value, **changes)


def _without_nulls(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {name: _without_nulls(entry) for name, entry in value.items() if entry is not None}
    return [_without_nulls(entry) for entry in value] if isinstance(value, list) else value


former_names(__name__, CredentialsError="ovnbridge.kube.access:CredentialsError")
