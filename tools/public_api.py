"""Lists what programs can rely on in a release, and checks that the working tree still offers it.

    tools/public_api.py record COMMIT   write tests/compatibility/data/api-COMMIT.txt
    tools/public_api.py check FILE...   print each entry that is no longer offered; exit status 1 if there is one

An entry is one line: a kind, a space, and what is offered. docs/reference/compatibility.md describes the kinds.

Up to 0.4.0, each Python name without a leading underscore was public. In a later release, the public ones are those of
`ovnbridge.api`, the structs of the CRDs, and the names that an earlier list has. So a new module may have a plain name
and still change freely.
"""

from __future__ import annotations

import argparse
import ast
import contextlib
import enum
import functools
import gc
import importlib
import inspect
import os
import re
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

ROOT = Path(__file__).resolve().parent.parent
DATA = ROOT / "tests" / "compatibility" / "data"
METRIC = re.compile(r"(ovnbridge|kube_ovn|pinger|rest_client|workqueue)(_[a-z0-9]+){2,}")
METRIC_CALLS = {"count", "gauge", "observe", "family", "Figure", "Sample"}
EVERY_PLAIN_NAME = ("996aae9", "13d37ee", "e32779c2", "289ed1ae", "7447d247")
"""The releases up to 0.4.0."""
PYTHON_KINDS = ("python", "constant", "attribute", "tuple", "json")
P = inspect.Parameter


@functools.cache
def syntax_at(path: Path) -> ast.Module:
    """Return the syntax tree of a file."""
    return ast.parse(path.read_bytes())


def sources(root: Path) -> Iterator[tuple[str, ast.Module]]:
    """Yield the name and syntax tree of each module."""
    for base, package in ((root, "ovnbridge"), (root / "lab", "ovnbridge_lab")):
        for path in sorted((base / package).rglob("*.py")):
            name = ".".join(path.relative_to(base).with_suffix("").parts).removesuffix(".__init__")
            yield name, syntax_at(path)


def resolve(name: str) -> Any:
    """Return the object of `module:Class.attribute`."""
    module, _, path = name.partition(":")
    found: Any = importlib.import_module(module)
    for part in filter(None, path.split(".")):
        found = getattr(found, part)
    return found


def parameters(value: Any) -> list[inspect.Parameter] | None:
    """Return the named parameters of a callable; None for a property or a built-in."""
    try:
        return [one for one in inspect.signature(value).parameters.values() if not one.name.startswith("_")]
    except (TypeError, ValueError, NameError):  # msgspec evaluates annotations that only a type checker can resolve
        return None


def signature(value: Any) -> str:
    """Return `(a, b=, *, c)`: `=` marks an optional parameter, and keyword-only parameters follow `*`."""
    found = parameters(value)
    if found is None:
        return ""
    words: list[str] = []
    for one in found:
        if one.kind is P.KEYWORD_ONLY and "*" not in words:
            words.append("*")
        if one.kind not in (P.VAR_POSITIONAL, P.VAR_KEYWORD):
            words.append(one.name + ("" if one.default is P.empty else "="))
    return f"({', '.join(words)})"


def accepts(value: Any, old: str) -> bool:
    """Whether every call that fitted the signature `old` fits `value`."""
    if isinstance(value, enum.EnumType):  # Python defines this signature, and has changed it in 3.12.
        return True
    found = parameters(value)
    if found is None:
        return False
    for former, present in getattr(value, "former_parameters", {}).items():  # ovnbridge/former.py
        old = re.sub(rf"\b{former}\b", present, old)
    positional, _, keywords = old.partition("*")
    words = re.findall(r"\w+=?", f"{positional},{keywords}")
    order = re.findall(r"\w+", positional)
    now = [one.name for one in found if one.kind in (P.POSITIONAL_ONLY, P.POSITIONAL_OR_KEYWORD)]
    required = {
        one.name for one in found if one.default is P.empty and one.kind not in (P.VAR_POSITIONAL, P.VAR_KEYWORD)
    }
    names_exist = {word.rstrip("=") for word in words} <= {one.name for one in found}
    return names_exist and now[: len(order)] == order and required <= set(words)


def definitions(body: list[ast.stmt], prefix: str) -> Iterator[str]:
    """Yield the public functions, classes and methods."""
    for node in body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef) and not node.name.startswith("_"):
            yield prefix + node.name
            if isinstance(node, ast.ClassDef):
                yield from definitions(node.body, f"{prefix}{node.name}.")


def constants(body: list[ast.stmt]) -> Iterator[str]:
    """Yield the names without an underscore that a module or a class assigns at its top level."""
    for node in body:
        targets: list[ast.expr] = []
        if isinstance(node, ast.Assign):
            targets = node.targets
        elif isinstance(node, ast.AnnAssign) and node.value is not None:
            targets = [node.target]
        for target in targets:
            for part in ast.walk(target):
                if isinstance(part, ast.Name) and isinstance(part.ctx, ast.Store) and not part.id.startswith("_"):
                    yield part.id


def body_of(cls: type) -> list[ast.stmt]:
    """Return the statements of one of this project's classes. Any other class has none."""
    if not cls.__module__.startswith("ovnbridge"):
        return []
    body = syntax_at(Path(inspect.getfile(sys.modules[cls.__module__]))).body
    for name in cls.__qualname__.split("."):
        body = next((node.body for node in body if isinstance(node, ast.ClassDef) and node.name == name), [])
    return body


def set_on_self(method: ast.FunctionDef) -> Iterator[str]:
    """Yield each NAME for which a method assigns `self.NAME`."""
    for node in ast.walk(method):
        match node:
            case ast.Attribute(value=ast.Name(id="self"), ctx=ast.Store()):
                yield node.attr


def called_on_self(method: ast.FunctionDef) -> Iterator[str]:
    """Yield each NAME for which a method always calls `self.NAME`."""
    for statement in method.body:
        match statement:
            case ast.Expr(value=ast.Call(func=ast.Attribute(value=ast.Name(id="self"), attr=name))):
                yield name


@functools.cache
def initialized(cls: type) -> set[str]:
    """Return the attributes that a new instance gets. The class itself need not have them, so this reads its source."""
    names = set(getattr(cls, "__dataclass_fields__", ()))
    for base in cls.__mro__:
        methods = {node.name: node for node in body_of(base) if isinstance(node, ast.FunctionDef)}
        for constructor in filter(None, map(methods.get, ("__init__", "__post_init__"))):
            for method in (constructor, *filter(None, map(methods.get, called_on_self(constructor)))):
                names.update(set_on_self(method))
    return {name for name in names if not name.startswith("_")}


def entries_of(name: str) -> Iterator[str]:
    """Yield the entries of a function or a class."""
    value = resolve(name)
    yield f"python {name}{signature(value)}"
    if isinstance(value, type):
        yield from (f"attribute {name}.{member}" for member in (*constants(body_of(value)), *initialized(value)))
    if keys := getattr(value, "__struct_encode_fields__", ()):
        yield f"json {name} {' '.join(keys)}"
    if isinstance(value, type) and issubclass(value, tuple) and hasattr(value, "_fields"):
        yield f"tuple {name} {' '.join(value._fields)}"


def python_entries(root: Path) -> Iterator[str]:
    """Yield each module, callable and constant without an underscore."""
    for module, tree in sources(root):
        if "._" in module:
            continue
        yield f"python {module}"
        yield from (f"constant {module}:{name}" for name in constants(tree.body))
        for name in definitions(tree.body, f"{module}:"):
            yield from entries_of(name)


def api_entries() -> Iterator[str]:
    """Yield what `ovnbridge.api` exports, with the members of its classes and modules."""
    for exported in resolve("ovnbridge.api:__all__"):
        name = f"ovnbridge.api:{exported}"
        value = resolve(name)
        if inspect.ismodule(value):
            body = ast.parse(inspect.getsource(value)).body
            yield from (f"constant {name}.{constant}" for constant in constants(body))
            members = list(definitions(body, f"{name}."))
        elif inspect.isclass(value):
            methods = (member for member, found in vars(value).items() if inspect.isfunction(found))
            members = [name, *(f"{name}.{method}" for method in methods if not method.startswith("_"))]
        elif callable(value):
            members = [name]
        else:
            yield f"constant {name}"
            members = []
        for member in members:
            yield from entries_of(member)


def name_of(entry: str) -> str:
    """Return the Python name that an entry is about."""
    return re.split(r"[ (]", entry)[1]


def declared_entries(root: Path) -> Iterator[str]:
    """Yield the Python entries of a release after 0.4.0."""
    earlier = (line for file in DATA.glob("api-*.txt") for line in file.read_text().splitlines())
    released = {name_of(entry) for entry in earlier if entry.startswith(PYTHON_KINDS)}
    for entry in python_entries(root):
        if name_of(entry) in released or entry.startswith("json ovnbridge.model.crd."):
            yield entry


def literal_entries(root: Path) -> Iterator[str]:
    """Yield the routes and metric names that are string literals in the product's source."""
    for module, tree in sources(root):
        if module.startswith(("ovnbridge_lab", "ovnbridge.lab")):
            continue
        for node in ast.walk(tree):
            if isinstance(node, ast.Constant) and isinstance(node.value, str) and METRIC.fullmatch(node.value):
                yield f"metric {node.value}"
            if not isinstance(node, ast.Call) or len(node.args) < 2 or not isinstance(node.args[0], ast.Constant):
                continue
            called = getattr(node.func, "attr", None) or getattr(node.func, "id", "")
            first = str(node.args[0].value)
            if called in ("add_get", "add_post"):
                yield f"route {called.removeprefix('add_').upper()} {first}"
            elif called == "action":
                yield f"route POST /{first}"
            elif called in METRIC_CALLS and re.fullmatch(r"[a-z]+(_[a-z0-9]+)+", first):
                yield f"metric {first}"


def command_entries(parser: argparse.ArgumentParser, command: str) -> Iterator[str]:
    """Yield a command, its options with their choices, and its subcommands."""
    yield f"command {command}"
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, inner in action.choices.items():
                yield from command_entries(inner, f"{command} {name}")
        for option in set(action.option_strings) - {"-h", "--help"}:
            yield f"flag {command} {option}"
            yield from (f"flag {command} {option}={choice}" for choice in action.choices or ())


def flag_entries(root: Path) -> Iterator[str]:
    """Yield the commands and flags of the executable and of each role."""
    cli = importlib.import_module("ovnbridge.cli")
    with (
        mock.patch.object(argparse.ArgumentParser, "parse_known_args", autospec=True, side_effect=SystemExit) as parse,
        contextlib.suppress(SystemExit),
    ):
        cli.main(["completion"])  # It needs all commands.
    yield from command_entries(parse.call_args.args[0], "ovnbridge")
    points = tomllib.loads((root / "pyproject.toml").read_text())["project"]["entry-points"]
    for group, targets in points.items():
        yield from (f"entry-point {group} {name}" for name in targets)
    for role, target in points["ovnbridge.roles"].items():
        for flag in (*cli.COMMON_FLAGS, *resolve(target).flags):
            yield f"flag ovnbridge --role={role} --{flag.name}"
            if flag.env:
                yield f"variable ovnbridge --role={role} {flag.env}"


def unpacks(named_tuple: Any, fields: list[str]) -> bool:
    """Whether a named tuple starts with these fields, and can be unpacked into as many names."""
    if list(named_tuple._fields[: len(fields)]) != fields:
        return False
    try:
        exec(f"{', '.join(fields)}, = value", {"value": named_tuple._make(named_tuple._fields)})
    except ValueError:
        return False
    return True


def missing(entries: list[str]) -> list[str]:
    """Return the entries that the working tree no longer offers."""
    listed = {*literal_entries(ROOT), *flag_entries(ROOT)}

    def offered(entry: str) -> bool:
        kind, _, rest = entry.partition(" ")
        try:
            if kind == "python":
                name, bracket, old = rest.partition("(")
                value = resolve(name)
                return not bracket or accepts(value, old)
            if kind == "constant":
                resolve(rest)
                return True
            if kind == "attribute":
                name, _, member = rest.rpartition(".")
                return hasattr(resolve(name), member) or member in initialized(resolve(name))
            if kind == "tuple":
                name, *fields = rest.split()
                return unpacks(resolve(name), fields)
            if kind == "json":
                name, *keys = rest.split()
                return set(keys) <= set(resolve(name).__struct_encode_fields__)
        except (ImportError, AttributeError):
            return False
        return entry in listed

    return [entry for entry in dict.fromkeys(entries) if not offered(entry)]


@contextlib.contextmanager
def checkout(commit: str) -> Iterator[tuple[Path, dict[str, str]]]:
    """Unpack a commit, and yield its directory and an environment in which Python imports it."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        os.chmod(directory, 0o755)
        archive = subprocess.run(["git", "-C", ROOT, "archive", commit], capture_output=True, check=True).stdout
        subprocess.run(["tar", "-x", "-C", directory], input=archive, check=True)
        yield Path(directory), os.environ | {"PYTHONPATH": f"{directory}:{directory}/lab"}


def record(commit: str) -> None:
    """Run this file with the commit's source on the import path, and save what it lists."""
    with checkout(commit) as (root, environment):
        scope = "plain-names" if commit in EVERY_PLAIN_NAME else "declared"
        command = [sys.executable, __file__, "list", scope, str(root)]
        listed = subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, check=True).stdout
    (DATA / f"api-{commit}.txt").write_text(listed)


def main() -> int:
    """Return the exit status."""
    gc.disable()  # The syntax trees have millions of nodes, and none becomes garbage.
    match sys.argv[1:]:
        case ["record", commit]:
            record(commit)
        case ["list", ("plain-names" | "declared") as scope, directory]:
            root = Path(directory)
            names = python_entries(root) if scope == "plain-names" else declared_entries(root)
            exported = api_entries() if (root / "ovnbridge" / "api.py").exists() else ()
            print(*sorted({*names, *exported, *literal_entries(root), *flag_entries(root)}), sep="\n")
        case ["check", *files] if files:
            gone = missing([line for file in files for line in Path(file).read_text().splitlines()])
            sys.stdout.writelines(f"{entry}\n" for entry in gone)
            return 1 if gone else 0
        case _:
            print(__doc__, file=sys.stderr)
            return 2
    return 0


if __name__ == "__main__":
    sys.exit(main())
