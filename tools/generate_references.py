#!/usr/bin/env python3
"""Generate the references of flags, chart values, CRD fields, metrics and reasons, or verify them with `--check`."""

from __future__ import annotations

import argparse
import importlib
import json
import os
import re
import sys
import tomllib
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(ROOT))
os.environ.pop("OVN_TLS_DIR", None)  # it changes the defaults of flags

import reasons  # noqa: E402
from generate_metrics import metrics  # noqa: E402

from ovnbridge.operations.upgrade.command import CHANGES  # noqa: E402
from ovnbridge.roles.process import COMMON_FLAGS  # noqa: E402
from ovnbridge.settings import Flag, duration, with_unsupported  # noqa: E402

CHART = ROOT / "charts" / "ovnbridge"
METRIC_SECTIONS = {
    "Controller": ("controller.", "roles.controller", "compile."),
    "Node agent": ("node.", "roles.cni", "gateway.nat."),
    "Egress gateway": ("gateway.observer.",),
    "Pinger": ("probe.", "roles.pinger", "monitor.ovs"),
    "Monitor": ("monitor.",),
    "Speaker": ("bgp.",),
    "Kubernetes client": ("kube.", "observe.kubernetes"),
    "OVSDB client": ("ovsdb.", "observe.ovsdb"),
    "Process": ("",),
}
"""The heading of each table, and the modules whose metrics it lists. The first match decides."""


def table(heading: Iterable[str], rows: Iterable[Iterable[str]]) -> Iterator[str]:
    """Yield a Markdown table."""
    heading = list(heading)
    for row in (heading, ["---"] * len(heading), *rows):
        cells = (" ".join(cell.split()).replace("|", "&#124;") for cell in row)
        yield f"| {' | '.join(cells)} |"
    yield ""


def prose(text: str) -> str:
    """Escape what Markdown would take for HTML or emphasis, except in code spans."""
    parts = re.split(r"(`[^`]*`)", text)
    return "".join(part if part.startswith("`") else part.replace("<", "&lt;").replace("*", r"\*") for part in parts)


def code(*names: str) -> str:
    """Return the non-empty names as code spans."""
    return ", ".join(f"`{name}`" for name in names if name)


def flag_table(flags: Iterable[Flag]) -> Iterator[str]:
    """Yield a table of the flags that have an effect, and a list of the others."""

    def row(flag: Flag) -> tuple[str, ...]:
        default = flag.default
        if isinstance(default, bool):
            default = str(default).lower()
        elif isinstance(default, tuple):
            default = ",".join(default)
        elif flag.parse is duration:
            default = f"{default:.10g}s"
        choices = f". One of {code(*flag.choices)}" if flag.choices else ""
        return code(f"--{flag.name}"), code(str(default)), code(flag.env + flag.env_suffix), prose(flag.help) + choices

    flags = sorted(flags, key=lambda flag: flag.name)
    yield from table(("flag", "default", "variable", "meaning"), (row(flag) for flag in flags if not flag.inert))
    if inert := [f"--{flag.name}" for flag in flags if flag.inert]:
        yield f"Accepted [without effect](unsupported.md#flags): {code(*inert)}.\n"


def flags_page() -> Iterator[str]:
    """Yield the flags of each role."""
    yield """# Flags

`ovnbridge --role=NAME` runs a role, and `--role=controller,cni` runs several in one process. Write a flag as
`--name=value` or `--name value`, a boolean as `--name` or `--name=false`, and a duration as `30s` or `1h2m`. The
environment variable of a flag replaces its default. [Other variables](environment.md) have no flag.

## All roles
"""
    yield from flag_table(COMMON_FLAGS)
    points = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["entry-points"]["ovnbridge.roles"]
    controller: tuple[Flag, ...] = ()
    for name, target in points.items():
        module, _, attribute = target.partition(":")
        flags = with_unsupported(name, getattr(importlib.import_module(module), attribute).flags)
        yield f"## {name}\n"
        if name == "controller":
            controller = flags
        elif name == "webhook":
            shared = {flag.name for flag in flags if flag in controller}
            yield "The webhook also takes the controller's flags for validation. Give both the same values.\n"
            flags = tuple(flag for flag in flags if flag.name not in shared)
        yield from flag_table(flags)


def documented_values() -> Iterator[tuple[str, str, str]]:
    """Yield the key, default and comment of each value in values.yaml. A comment is beside or above its key."""
    path: list[str] = []
    above: list[str] = []
    for line in (CHART / "values.yaml").read_text().splitlines():
        if found := re.fullmatch(r"( *)([\w-]+):(.*?)(?:  # (.*))?", line):
            path[len(found[1]) // 2 :] = [found[2]]
            if default := found[3].strip():
                if not (comment := found[4] or " ".join(above)):
                    raise SystemExit(f"values.yaml: {'.'.join(path)} needs a comment")
                yield ".".join(path), default, comment
        above = [*above, line.strip("# ")] if line.lstrip().startswith("#") else []


def leaves(tree: dict[str, Any], prefix: str = "") -> Iterator[str]:
    """Yield the dotted keys that a part of values.schema.json accepts."""
    for name, inner in tree["properties"].items():
        if "properties" in inner:
            yield from leaves(inner, f"{prefix}{name}.")
        else:
            yield prefix + name


def resolved(node: Any, definitions: dict[str, Any]) -> Any:
    """Return a JSON schema with its references replaced by their targets."""
    if not isinstance(node, dict):
        return node
    if "$ref" in node:
        return resolved(definitions[node["$ref"].rpartition("/")[2]], definitions)
    return {key: resolved(inner, definitions) for key, inner in node.items()}


def values_page() -> Iterator[str]:
    """Yield every value that the chart accepts."""
    yield """# Chart values

The keys are those of Kube-OVN 1.17's v1 chart, and the chart also takes the keys of its v2 chart. Settings that only
ovnbridge has are under `ovnbridge`. Helm rejects unknown keys. See also [common
settings](../install/install.md#common-settings) and [values written for Kube-OVN](../install/kube-ovn-values.md).

## Values with a default
"""
    other = yaml.safe_load((CHART / "files" / "kube-ovn-values.yaml").read_text())
    v2 = {new: old for old, new in other["aliases"].items()}
    v2 |= {f"{stack}.{new}": old for old, new in other["families"].items() for stack in ("ipv4", "ipv6", "dual_stack")}
    for old, new in other["resources"].items():
        v2 |= {f"{new}.{part}": f"{old}.resources.{part}" for part in ("requests", "limits")}
    rows = list(documented_values())
    linked = (
        (code(key), code(default), re.sub(r"docs/(\S+\.md)", r"[\1](../\1)", prose(text)), code(v2.get(key, "")))
        for key, default, text in rows
    )
    yield from table(("key", "default", "meaning", "v2 key"), linked)
    yield "## Values that set a flag\n\nThe role gets the [flag](flags.md) only if the value is set.\n"
    flags = [(key, role, flag) for role, keys in other["flags"].items() for flag, key in keys.items()]
    cells = ((code(key), role, code(f"--{flag}"), code(v2.get(key, ""))) for key, role, flag in flags)
    yield from table(("key", "role", "flag", "v2 key"), cells)
    known = [row[0] for row in (*rows, *flags)]
    known += [v2[key] for key in known if key in v2]
    known += [key for entry in other["unsupported"] for key in entry["defaults"]]
    schema = json.loads((CHART / "values.schema.json").read_text())
    sections: dict[str, list[str]] = {}
    for key in leaves(resolved(schema, schema["definitions"])):
        if not any(f"{key}.".startswith(f"{one}.") or one.startswith(f"{key}.") for one in known):
            section, _, rest = key.partition(".")
            sections.setdefault(section if rest else "", []).append(rest or section)
    yield "## Other values of Kube-OVN's charts\n\nThese have no default in `values.yaml`.\n"
    yield from table(("section", "keys"), ((code(name) or "top level", code(*keys)) for name, keys in sections.items()))
    yield "## Values without effect\n"
    yield "A value other than Kube-OVN's default stops the installation or produces a warning.\n"
    inert = (
        (code(*entry["defaults"]), "fails" if entry.get("fail") else "warns", prose(entry["reason"]))
        for entry in other["unsupported"]
    )
    yield from table(("keys", "the chart", "reason"), inert)


def fields(schema: dict[str, Any], prefix: str) -> Iterator[tuple[str, str, str]]:
    """Yield the path, type and description of each field of an object."""
    for name, field in schema.get("properties", {}).items():
        item = field.get("items", field)
        kind = ("list of " if item is not field else "") + item.get("type", "integer or string")
        details = [prose(field.get("description", ""))]
        if name in schema.get("required", ()):
            details.append("Required.")
        if "enum" in item:
            details.append(f"One of {code(*map(str, item['enum']))}.")
        if "minimum" in item and "maximum" in item:
            details.append(f"From {item['minimum']} to {item['maximum']}.")
        if "default" in field:
            details.append(f"Default `{json.dumps(field['default'])}`.")
        yield code(prefix + name), kind, " ".join(details)
        if name != "conditions" and not {"matchLabels", "nodeAffinity", "limits"} & item.get("properties", {}).keys():
            yield from fields(item, f"{prefix}{name}{'' if item is field else '[]'}.")


def crds_page() -> Iterator[str]:
    """Yield the fields of each custom resource."""
    yield """# Custom resources

This page lists the fields of each kind, as `kubectl explain` does. NetworkClass, NodeMessage, PublicAddress,
TenantNetwork and TenantVPN are in `ovnbridge.io/v1alpha1`, and all others in `kubeovn.io/v1`. The page does not expand
Kubernetes' own types: conditions, label selectors, affinities and resource requirements. Some fields [have no
effect](unsupported.md).
"""
    definitions = (
        yaml.load(path.read_text(), yaml.CSafeLoader)["spec"] for path in (ROOT / "manifests/crds").glob("*.yaml")
    )
    for spec in sorted(definitions, key=lambda spec: spec["names"]["kind"].lower()):
        names, schema = spec["names"], spec["versions"][0]["schema"]["openAPIV3Schema"]
        scope = "Namespaced" if spec["scope"] == "Namespaced" else "Cluster-scoped"
        resource = code(names["plural"], *names.get("shortNames", ()))
        yield f"## {names['kind']}\n\n{prose(schema.get('description', ''))} {scope}. Names for kubectl: {resource}.\n"
        rows = (row for part in ("spec", "status") for row in fields(schema["properties"].get(part, {}), f"{part}."))
        yield from table(("field", "type", "meaning"), rows)


def metrics_page() -> Iterator[str]:
    """Yield the metrics of each role."""
    yield """# Metrics

Each role serves `/metrics`. [Monitoring](../guide/monitoring.md) lists the ports, and the values that need attention.
The last three tables apply to several roles. The monitor also has the pinger's two metrics of file sizes.
"""
    sections: dict[str, list[tuple[str, ...]]] = {heading: [] for heading in METRIC_SECTIONS}
    for metric in metrics():
        module = metric.module.removeprefix("ovnbridge.")
        heading = next(heading for heading, prefixes in METRIC_SECTIONS.items() if module.startswith(prefixes))
        sections[heading].append((code(metric.name), metric.type, code(*metric.labels), prose(metric.help)))
    for heading, rows in sections.items():
        yield f"## {heading}\n"
        yield from table(("metric", "type", "labels", "meaning"), sorted(rows))


def reasons_page() -> Iterator[str]:
    """Yield the page of the reasons of events and conditions."""
    sections = tomllib.loads((ROOT / "tools" / "reasons.toml").read_text("utf-8"))
    if wrong := reasons.disagreements({reason for section in sections.values() for reason in section}):
        raise SystemExit(f"only one of tools/reasons.toml and the source has: {', '.join(wrong)}")
    yield from ("# Events and conditions", "")
    yield "ovnbridge reports a problem on the object that has it, as an event or as a condition in the object's status."
    yield "`kubectl describe` shows both. Each has a *reason*, which is a word below, and a message with the details."
    yield from (
        "`kubectl ko doctor` lists the problems of all objects. `X` in a reason stands for a kind, such as OvnFip.",
        "",
    )
    for heading, section in sections.items():
        rows = [(code(reason), *texts) for reason, texts in sorted(section.items())]
        yield from (f"## {heading}", "")
        yield from table(("reason", "meaning", "what to do")[: len(rows[0])], rows)


PAGES = {
    "flags.md": (flags_page, "the roles' flags"),
    "chart-values.md": (values_page, "charts/ovnbridge"),
    "custom-resources.md": (crds_page, "manifests/crds"),
    "metrics.md": (metrics_page, "the calls that publish metrics"),
    "reasons.md": (reasons_page, "tools/reasons.toml and the source"),
}


def with_changes(page: str) -> str:
    """Replace the first table of each release on the upgrade page."""
    for release, changes in CHANGES.items():
        before, heading, section = page.partition(f"## From release {release}")
        introduction, _, rest = section.partition("\n|")
        rows = table(("if you have", "what changes", "what to do"), (change[:3] for change in changes))
        page = "\n".join((before + heading + introduction, *rows, rest.partition("\n\n")[2]))
    return page


def texts() -> Iterator[tuple[Path, str]]:
    """Yield each page's file and content."""
    for name, (lines, source) in PAGES.items():
        header = f"<!-- Generated by `make references` from {source}; do not edit. -->"
        yield ROOT / "docs" / "reference" / name, "\n".join((header, *lines()))
    upgrade = ROOT / "docs" / "install" / "upgrade.md"
    yield upgrade, with_changes(upgrade.read_text("utf-8"))


def main() -> int:
    """Write the pages, or with `--check`, return 1 if any is out of date."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing; fail when a page is stale")
    check, status = parser.parse_args().check, 0
    for path, text in texts():
        if not check:
            path.write_text(text, "utf-8")
        elif not path.exists() or path.read_text("utf-8") != text:
            print(f"stale: {path}; run `make references`", file=sys.stderr)
            status = 1
    return status


if __name__ == "__main__":
    raise SystemExit(main())
