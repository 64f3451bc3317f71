"""The images and the charts of earlier releases, built from this repository's history."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]


class Release(NamedTuple):
    commit: str
    ovn: str
    """The series of OVN in its image."""
    image_name: str

    @property
    def source(self) -> Path:
        return ROOT / "build" / f"release-{self.commit}"

    @property
    def chart(self) -> Path:
        return self.source / "charts" / "ovnbridge"

    def image(self) -> Path:
        """Build the image once, and return its archive."""
        pattern = "build/image/ovnbridge-*.tar"
        if not any(self.source.glob(pattern)):
            self.source.mkdir(parents=True, exist_ok=True)
            files = subprocess.run(["git", "archive", self.commit], cwd=ROOT, check=True, stdout=subprocess.PIPE).stdout
            subprocess.run(["tar", "-x", "-C", self.source], input=files, check=True)
            build = [sys.executable, self.source / "image" / "build.py", f"--name={self.image_name}"]
            subprocess.run(build, check=True)
        return next(self.source.glob(pattern))


RELEASES = {
    "0.1.0": Release("13d37ee", "25.03", "docker.io/ovnbridge/ovnbridge:0.1.0"),
    "0.2.0": Release("e32779c2", "26.03", "localhost/ovnbridge/ovnbridge:0.2.0"),
    "0.3.0": Release("289ed1ae", "26.03", "localhost/ovnbridge/ovnbridge:0.3.0"),
    "0.4.0": Release("7447d247", "26.03", "localhost/ovnbridge/released:0.4.0"),
    "0.5.0": Release("bf2a5019", "26.03", "localhost/ovnbridge/released:0.5.0"),
}
