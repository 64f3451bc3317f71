# Everything a user or developer runs. `make demo` and `make test` need Debian 12 or 13 with root, Python 3.11 or newer,
# make and a C compiler; they say what they install before they install it.
SHELL := /bin/bash
include $(dir $(lastword $(MAKEFILE_LIST)))tools/setup.mk
KUBE_PROXY ?= nftables
IN_VPC ?=
MINUTES ?= 10
# DATAPATH=kernel runs any part on that datapath. The product has a variable of this name, with other values.
DATAPATH := userspace
unexport DATAPATH
ifeq ($(filter $(DATAPATH),userspace kernel),)
  $(error DATAPATH is "$(DATAPATH)": set it to userspace or kernel)
endif
ON_KERNEL = $(filter kernel,$(DATAPATH))
IMAGE_PYTHON = $(IMAGE) $(if $(ON_KERNEL),tools/with-kernel-datapath) python

# The words of the recipes in tests/parts.toml.
# User-Mode Linux has one processor, which is enough for one lab.
PYTEST_PART = $(IMAGE_PYTHON) -m pytest --part=$(or $(PART),$@) $(if $(ON_KERNEL),--maxprocesses=1)
# Tests with labs mostly wait, so there are more workers than cores. tests/support/scheduling.py mixes them with the others.
SIDE_BY_SIDE := -n 4
# On the kernel datapath, each file has a command of its own, and so a guest of its own. Two run at a time.
PYTEST_EACH_PATH = $(if $(ON_KERNEL),$(EACH_IN_A_GUEST),$(PYTEST_PART) -n 3)
EACH_IN_A_GUEST = $(MAKE) --no-print-directory --keep-going --output-sync -j2 PART=$@ $(PATHS:=.run)
# The first command caches pytest's bytecode, which qemu would compile for minutes.
PYTEST_EMULATED = $(IMAGE) python -m pytest --part=$@ --collect-only > /dev/null && \
	$(IMAGE) tools/emulated tools/with-kernel-datapath python -m pytest --part=$@ -v
UPSTREAM_TESTS = $(IMAGE_PYTHON) -m ovnbridge_lab.conformance --report build/$@
# pytest prints the seed, and SEED=… repeats it.
SHUFFLED := --random-order $(if $(SEED),--random-order-seed=$(SEED))
RANDOM_EXAMPLES := --hypothesis-profile=long --timeout 3600
# With this variable, each pytest worker of each part would compile all tests again.
unexport PYTHONDONTWRITEBYTECODE
# A skip that tests/support/skips.py does not list is a failure.
export OVNBRIDGE_ONLY_LISTED_SKIPS := 1

include $(dir $(firstword $(MAKEFILE_LIST)))tests/parts.mk
PARTS := $(CI_PARTS) $(SCHEDULED_PARTS)

.DEFAULT_GOAL := help
.PHONY: help coverage kernel demo test test-full test-mutations test-live test-tools ci-parts scheduled-parts $(PARTS) lint kube nodes multus conformance conformance-tools conformance-installed console manifests install-demo bench bench-dataplane crds references annotations docs clean

help:
	@echo "make demo       start three nodes on this machine, show pods, tenants and a policy, and remove them"
	@echo "make test       the short tests, with packets for each feature      make test-full  all tests, in hours"
	@echo "make test-features  the exhaustive tests, other labs, the guides     make coverage  branch coverage of plain pytest"
	@echo "make test-combinations MINUTES=10  generated clusters with features in combination, from new seeds"
	@echo "make test-main DATAPATH=kernel  the main features on the kernel datapath; CONTRIBUTING.md lists the other parts"
	@echo "make lint       ruff, shellcheck, mypy --strict, layer contract, generated files, the manual's links"
	@echo "make kube       build a real Kubernetes control plane from the Go module registry (cached)"
	@echo "make image      the container image, without a container engine      make manifests  render the chart"
	@echo "make release    all that a version tag publishes, in build/release"
	@echo "make nodes      also containerd, the real kubelet and container images, for \`lab up --nodes-run containers\`"
	@echo "make conformance  run Kubernetes' own network tests on a cluster of real nodes, with kube-proxy"
	@echo "make conformance KUBE_PROXY=none  the same without it (also: iptables; default: nftables)"
	@echo "make bench      measure; figures go to build/bench.json"
	@echo "make lock       refresh the locks of Python and Debian packages      make crds     regenerate manifests/crds"
	@echo "make references regenerate the CRDs and the generated pages of docs/reference"
	@echo "make console    build the web console from web/ into the package"
	@echo "make docs       build the manual into build/site"

# The demo does not need the patch of ovn-northd, which takes minutes to compile.
demo: system $(VENV)/.installed $(SHIM)
	@PATCH_NORTHD=no $(IMAGE) ovnbridge lab demo
	@echo "== the demo has passed, and its cluster is removed. docs/tutorial.md starts one that keeps running"

# Neither do the short tests.
test:
	@PATCH_NORTHD=no $(MAKE) --no-print-directory test-image

# All parts but test-oldest-ovn use the image's programs. A part that fails does not stop the others.
test-full:
	@$(MAKE) --no-print-directory --keep-going $(PARTS)
	@echo "== all parts of test-full passed"

%.py.run:
	@$(PYTEST_PART) $*.py

ci-parts:
	@echo $(CI_PARTS)

scheduled-parts:
	@echo $(SCHEDULED_PARTS)

test-tools: test-packages
	@tools/system-packages qemu-system-x86 busybox-static cpio kmod gobgpd systemd automake libtool pkgconf dpkg-dev

coverage: $(VENV)/.installed
	@env -u OVNBRIDGE_ONLY_LISTED_SKIPS $(BIN)/pytest --cov --cov-report=term --cov-report=html

kernel: $(VENV)/.installed
	@lab/kernel/build

# CONTRIBUTING.md explains the variables. Without SINCE and MUTATE, it takes all groups, and hours.
test-mutations: test-packages
	@$(IMAGE) python -m tests.mutations $(foreach name,$(MUTATE),'$(name)') $(if $(SINCE),--since '$(SINCE)') $(OPTIONS)

multus: test-tools
	@kubernetes/build.sh multus

conformance-tools: test-tools
	@kubernetes/build.sh conformance

test-live:
	@$(MAKE) --no-print-directory --keep-going $(filter-out test-matrices test-properties,$(PARTS))

lint: $(VENV)/.installed
	@$(BIN)/ruff check .
	@$(BIN)/ruff format --check .
	@command -v shellcheck > /dev/null || tools/system-packages --only shellcheck
	@grep -rlIE '^#!.*/(env )?(ba)?sh$$' --exclude={'*.py','*.md'} --exclude-dir={.git,$(VENV),build,node_modules} . | xargs shellcheck
	@$(BIN)/mypy
	@$(BIN)/lint-imports
	@$(BIN)/python tools/generate_crds.py --check
	@$(BIN)/python tools/generate_annotations.py --check
	@$(BIN)/python tools/generate_references.py --check
	@$(BIN)/python tools/generate_test_parts.py --check
	@tools/build-console --check
	@$(MAKE) --no-print-directory docs

kube:
	@kubernetes/build.sh

nodes: system
	@kubernetes/build.sh nodes

conformance: system $(VENV)/.installed $(SHIM)
	@kubernetes/build.sh conformance
	@$(IMAGE_PYTHON) -m ovnbridge_lab.conformance --kube-proxy $(KUBE_PROXY) $(if $(IN_VPC),--in-vpc)

# The same tests, on nodes where this image and this chart were installed as a user installs them.
conformance-installed: system $(VENV)/.installed $(SHIM) image
	@kubernetes/build.sh conformance
	@tools/conformance-installed

bench: system bytecode $(SHIM)
	@$(BIN)/python -m bench

bench-dataplane: test-tools nodes
	@$(IMAGE) tools/with-kernel-datapath python -m bench dataplane vpn --output build/guest/bench.json

crds: $(VENV)/.installed
	@$(BIN)/python tools/generate_crds.py

references annotations: crds
	@$(BIN)/python tools/generate_annotations.py
	@$(BIN)/python tools/generate_references.py
	@$(BIN)/python tools/generate_test_parts.py

console:
	@tools/build-console

docs: $(VENV)/.installed
	@NO_MKDOCS_2_WARNING=true $(BIN)/mkdocs build --strict

# Two real nodes, this image and chart, an application; torn down.
install-demo: system $(VENV)/.installed $(SHIM) image
	@kubernetes/build.sh nodes
	@tools/install-demo

# What `kubectl apply` takes is the chart with its default values. tools/helm fetches helm once.
manifests: $(VENV)/.installed
	@$(BIN)/python tools/generate_rbac.py
	@$(BIN)/python tools/render_chart.py

clean:
	@rm -rf build .venv
