"""The steps of `make release` that need no image build. Formats are those of OCI, krew, Helm and package URLs."""

from __future__ import annotations

import hashlib
import importlib
import json
import subprocess
import tarfile

import pytest
import yaml

from ovnbridge import __version__
from tests.support.chart import HELM, ROOT, needs_helm

ENVIRONMENT = {
    "RELEASE_TAG": f"v{__version__}",
    "REGISTRY": "registry.example:5000",
    "GITHUB_REPOSITORY": "Some-Owner/network",
    "GITHUB_SERVER_URL": "https://git.example",
}


@pytest.fixture
def builder(monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "image")
    monkeypatch.syspath_prepend(ROOT / "tools")
    return importlib.import_module("build_release")


@pytest.fixture
def release(builder):
    return builder.read_release(ENVIRONMENT)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"REGISTRY": ""}, "REGISTRY is not set.*repository variable"),
        ({"REGISTRY": "https://registry.example"}, "without a scheme or a path"),
        ({"GITHUB_REPOSITORY": ""}, "GITHUB_REPOSITORY is not set"),
        ({"RELEASE_TAG": "v0.0.1"}, f"The tag is v0.0.1, but ovnbridge.__version__ is {__version__}"),
    ],
)
def test_a_wrong_setting_is_named(builder, change, message):
    with pytest.raises(builder.ReleaseError, match=message):
        builder.read_release(ENVIRONMENT | change)


def test_images_may_differ_in_debians_revision_but_not_in_the_release_of_ovn(builder):
    builder.require_one_ovn({"amd64": "26.03.1-1", "arm64": "26.03.1-1+b1"})
    with pytest.raises(builder.ReleaseError, match=r"arm64 has 25\.03\.0-1"):
        builder.require_one_ovn({"amd64": "26.03.1-1", "arm64": "25.03.0-1"})


def read_blob(layout, descriptor):
    content = (layout / "blobs" / descriptor["digest"].replace(":", "/")).read_bytes()
    assert descriptor["digest"] == f"sha256:{hashlib.sha256(content).hexdigest()}"
    assert descriptor["size"] == len(content)
    return json.loads(content)


def test_one_index_leads_to_the_image_of_each_architecture(builder, tmp_path):
    oci = importlib.import_module("oci")
    layout = tmp_path / "layout"
    layout.mkdir()
    layer = oci.write_layer(tmp_path / "layer", layout)
    for architecture in ("amd64", "arm64"):
        oci.write_archive(tmp_path / architecture, [layer], ["localhost/image:1"], architecture)

    descriptor = builder.merge_archives([tmp_path / "amd64", tmp_path / "arm64"], layout, "1.2.3")

    assert descriptor["annotations"] == {"org.opencontainers.image.ref.name": "1.2.3"}
    architectures = {}
    for entry in read_blob(layout, descriptor)["manifests"]:
        configuration = read_blob(layout, read_blob(layout, entry)["config"])
        architectures[entry["platform"]["architecture"]] = configuration["architecture"]
    assert architectures == {"amd64": "amd64", "arm64": "arm64"}


def test_the_krew_manifest_names_the_archive_in_the_release(builder, release, tmp_path):
    builder.package_plugin(release, tmp_path)
    archive = tmp_path / "kubectl-ko.tar.gz"
    spec = yaml.safe_load((tmp_path / "ko.yaml").read_text())["spec"]
    (platform,) = spec["platforms"]
    assert spec["version"] == f"v{__version__}"
    assert platform["uri"] == f"https://git.example/Some-Owner/network/releases/download/v{__version__}/{archive.name}"
    assert platform["sha256"] == hashlib.sha256(archive.read_bytes()).hexdigest()
    with tarfile.open(archive) as content:
        assert content.getnames() == [file["from"] for file in platform["files"]]
        assert content.getmember(platform["bin"]).mode & 0o100


@needs_helm
def test_the_packaged_chart_installs_the_published_images(builder, release, tmp_path):
    builder.package_chart(release, f"{__version__}/4.0.0-1/abc", tmp_path)
    command = [HELM, "template", tmp_path / f"ovnbridge-{__version__}.tgz", "--set=HYBRID_DPDK=true"]
    rendered = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    images = set()
    for document in yaml.load_all(rendered, yaml.CSafeLoader):
        if document and document["kind"] in ("Deployment", "DaemonSet"):
            images |= {container["image"] for container in document["spec"]["template"]["spec"]["containers"]}
    image = f"registry.example:5000/some-owner/ovnbridge:{__version__}"
    assert images == {image, f"{image}-dpdk"}
    current = (tmp_path / "ovnbridge.yaml").read_text()
    oldest = (tmp_path / "ovnbridge-kubernetes-1.29.yaml").read_text()
    assert "localhost/ovnbridge" not in current + oldest
    assert ["isCIDR(" in manifest for manifest in (current, oldest)] == [True, False], "1.29 lacks this CEL function"


@pytest.fixture
def package(builder, tmp_path):
    """Return a .deb file. Its directory has its unpacked content."""
    control = tmp_path / "package/DEBIAN/control"
    control.parent.mkdir(parents=True)
    control.parent.chmod(0o755)
    fields = "Source: gcc-14 (1:14.2)\nVersion: 1:14.2+b1\nArchitecture: arm64\nMulti-Arch: same\nMaintainer: A"
    control.write_text(f"Package: libstdc++6\n{fields}\nDescription: a\n b\n")
    for name in ("library", "manual"):
        (tmp_path / "package" / name).touch()
    subprocess.run(["dpkg-deb", "--build", tmp_path / "package"], capture_output=True, check=True)
    return tmp_path / "package.deb"


def test_the_bill_of_materials_names_a_debian_package_with_its_distribution_and_source(package):
    (component,) = importlib.import_module("sbom").debian_packages([package], "13.1")
    qualifiers = "arch=arm64&distro=debian-13.1&upstream=gcc-14%401%3A14.2"
    assert component["purl"] == f"pkg:deb/debian/libstdc%2B%2B6@1:14.2%2Bb1?{qualifiers}"


def test_dpkg_reads_the_database_of_the_image(package):
    root = package.with_suffix("")
    (root / "manual").unlink()
    importlib.import_module("dpkg_database").write_database(root, [package])
    query = ["dpkg-query", f"--admindir={root}/var/lib/dpkg"]
    shown = subprocess.check_output([*query, "--show", "--showformat=${db:Status-Status} ${source:Package}"], text=True)
    assert shown == "installed gcc-14"
    assert subprocess.check_output([*query, "--listfiles", "libstdc++6"], text=True).split() == ["/.", "/library"]


@pytest.mark.usefixtures("builder")
def test_the_bill_of_materials_has_the_consoles_libraries_and_not_its_build_tools():
    components = importlib.import_module("sbom").console_packages(ROOT / "web/package-lock.json")
    names = {component["name"] for component in components}
    declared = json.loads((ROOT / "web/package.json").read_text())
    assert names >= set(declared["dependencies"])
    assert names.isdisjoint(declared["devDependencies"])
