"""Turns Debian's packages into a root directory, without dpkg and without their scripts."""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import cache
from bytecode import STANDARD_LIBRARY, compile_python
from debian_archive import Processor, host_processor, unpack
from debian_lock import File
from downloads import location
from messages import progress

_RECIPE: Final = ("debian_root.py", "debian_archive.py", "bytecode.py")


def debian_root(processor: Processor, files: Sequence[File], work: Path) -> Path:
    """Return a root directory with the packages among `files`. The link `work`/debian points to the latest."""
    packages = [file for file in files if file.is_binary]

    def fill(root: Path) -> None:
        progress(f"unpacking {len(packages)} packages for {processor.debian}")
        unpack(map(location, packages), root)
        as_scripts_would(root)
        slim(root)
        if processor == host_processor():
            compile_python(root, root, STANDARD_LIBRARY)

    recipe = (Path(__file__).with_name(name).read_text() for name in _RECIPE)
    key = cache.key(*recipe, *(file.sha256 for file in packages))
    root = cache.make_once(work / f"debian-{key}", fill)
    latest = work / "debian"
    with cache.exclusive(latest):
        if not latest.is_symlink():
            shutil.rmtree(latest, ignore_errors=True)  # the build of an earlier release has left a directory
        if latest.resolve() != root.resolve():
            link(latest, root.name)
    return root


def as_scripts_would(root: Path) -> None:
    """Create the files that the packages' maintainer scripts would have created."""
    users = "root:x:0:0:root:/root:/bin/bash\nnobody:x:65534:65534:nobody:/nonexistent:/usr/sbin/nologin\n"
    users += "frr:x:100:100:FRR:/nonexistent:/usr/sbin/nologin\ntcpdump:x:101:102::/nonexistent:/usr/sbin/nologin\n"
    (root / "etc/passwd").write_text(users)
    (root / "etc/group").write_text("root:x:0:\nnogroup:x:65534:\nfrr:x:100:\nfrrvty:x:101:frr\ntcpdump:x:102:\n")
    (root / "etc/nsswitch.conf").write_text("passwd: files\ngroup: files\nhosts: files dns\n")
    for name, target in {"run": "/run", "lock": "/run/lock"}.items():
        shutil.rmtree(root / "var" / name)
        link(root / "var" / name, target)
    (root / "tmp").mkdir(exist_ok=True)
    (root / "tmp").chmod(0o1777)
    # Pods of a lab's real nodes mount this directory. A container host may lack it, and its /usr is read-only then.
    (root / "usr/lib/modules").mkdir(exist_ok=True)
    for tool in ("iptables", "ip6tables"):
        for end in ("", "-save", "-restore"):
            link(root / "usr/sbin" / f"{tool}{end}", "xtables-nft-multi")
    link(root / "usr/bin/awk", "mawk")
    link(root / "usr/sbin/ovs-vswitchd", "../lib/openvswitch-switch/ovs-vswitchd")
    certificates = sorted((root / "usr/share/ca-certificates/mozilla").glob("*.crt"))
    bundle = root / "etc/ssl/certs/ca-certificates.crt"
    bundle.parent.mkdir(parents=True, exist_ok=True)
    bundle.write_bytes(b"".join(path.read_bytes() for path in certificates))


def link(path: Path, target: str) -> None:
    """Create a symbolic link, replacing any existing file."""
    path.unlink(missing_ok=True)
    path.symlink_to(target)


def slim(root: Path) -> None:
    """Remove documentation, locales and other files that a container does not need. The licences stay."""
    for path in list((root / "usr/share/doc").glob("*/*")):
        if path.name == "copyright":
            continue
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)  # Several packages share one folder through links.
    for folder in ("man", "locale", "info", "i18n", "lintian", "bug", "perl", "perl5", "bash-completion"):
        shutil.rmtree(root / "usr/share" / folder, ignore_errors=True)
    for path in (*(root / "usr/lib").glob("*-linux-gnu/gconv"), *(root / "usr/lib").glob("*-linux-gnu/perl*")):
        shutil.rmtree(path)
