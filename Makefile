# Everything a user or developer runs. `make demo` and `make test` need Debian 12 or 13 with root, Python 3.11 or newer,
# make and a C compiler; they say what they install before they install it.
SHELL := /bin/bash
include $(dir $(lastword $(MAKEFILE_LIST)))tools/setup.mk
KUBE_PROXY ?= nftables
IN_VPC ?=
MINUTES ?= 10
PYTEST := $(BIN)/python -m pytest
# Files in their order (those that take long come first), three at a time: many tests wait for other programs.
SIDE_BY_SIDE := -n 3 --dist loadfile --no-loadscope-reorder
LONG_MARKERS := slow or real_kubernetes or real_nodes
SHORT_MARKERS := not features and (packets or not (daemons or ovn))
SHORT := -m "$(SHORT_MARKERS) and not ($(LONG_MARKERS))"
FEATURES := -m "not ($(SHORT_MARKERS)) and not ($(LONG_MARKERS))"
NOT_LONG := -m "not ($(LONG_MARKERS))"
# The lab tests of the main features, which .ci/run runs on the kernel datapath.
MAIN := $(patsubst %,tests/cluster/test_%.py,policies cluster_access service_packets) tests/kernel/test_kernel_datapath.py
OLDEST_OVN := -m "oldest_ovn and not ($(LONG_MARKERS))"
LONG := -m "$(LONG_MARKERS)"
# Each module's tests in a random order. pytest prints the seed, and SEED=… repeats it.
SHUFFLED := --random-order $(if $(SEED),--random-order-seed=$(SEED))
RANDOM_EXAMPLES := -m "hypothesis and not slow and not real_kubernetes" --hypothesis-profile=long --timeout 3600
MATRICES := tests/unit tests/oracle
OWN_PARTS := $(addprefix tests/,cluster conformance console dpdk emulated failures faults install kernel migration nat)
INTEGRATIONS := tests/cluster/test_neutron.py tests/cluster/test_real_metallb.py tests/install/test_neutron_on_nodes.py
NOT_INTEGRATIONS := $(addprefix --ignore=,$(INTEGRATIONS))
HOSTED := tests/install/test_hosted_on_nodes.py
MIGRATE_ON_NODES := tests/install/test_migrate_on_nodes.py
GUIDES_ON_NODES := tests/install/test_guides_on_nodes.py
DPDK_ON_NODES := tests/install/test_dpdk_on_nodes.py
KERNEL_TO_DPDK := tests/dpdk/test_kernel_handover.py
# DATAPATH=kernel runs any part on that datapath. The product has a variable of this name, with other values.
DATAPATH := userspace
unexport DATAPATH
ifeq ($(filter $(DATAPATH),userspace kernel),)
  $(error DATAPATH is "$(DATAPATH)": set it to userspace or kernel)
endif
IMAGE_PYTHON = $(IMAGE) $(if $(filter kernel,$(DATAPATH)),tools/with-kernel-datapath) python
# User-Mode Linux has one processor, which is enough for one lab.
IMAGE_PYTEST = $(IMAGE_PYTHON) -m pytest $(if $(filter kernel,$(DATAPATH)),--maxprocesses=1)
# With this variable, each pytest worker of each part would compile all tests again.
unexport PYTHONDONTWRITEBYTECODE
# A skip that tests/support/skips.py does not list is a failure.
export OVNBRIDGE_ONLY_LISTED_SKIPS := 1
OLDER_KUBERNETES := test-kubernetes-1.29 test-kubernetes-1.32
KERNEL_PARTS := test-kernel $(addprefix test-kernel-,access access-ipvs cilium evpn evpn-reflector ipvs nat vlans)
CONFORMANCE := $(foreach proxy,nftables none,test-connections-$(proxy) test-services-$(proxy))
# The parts of test-full; CONTRIBUTING.md describes them. .ci/run runs the first four, and a schedule the others.
SCHEDULED_PARTS := $(KERNEL_PARTS) test-kernel-old $(OLDER_KUBERNETES) \
	test-kernel-dpdk test-dpdk test-hosted test-emulated test-cluster test-cluster-real \
	test-integrations test-console test-faults test-failures test-components test-install test-guides test-upgrade test-conformance $(CONFORMANCE) test-matrices \
	test-migration test-migration-charts test-properties test-properties-live test-combinations test-fuzz test-image-shuffled test-features-shuffled
PARTS := test-image test-oldest-ovn test-features test-main $(SCHEDULED_PARTS)

.DEFAULT_GOAL := help
.PHONY: help coverage kernel demo test test-full test-mutations test-live test-tools scheduled-parts $(PARTS) lint kube nodes multus conformance conformance-tools conformance-installed console manifests install-demo bench crds references annotations docs clean

help:
	@echo "make demo       bring up a three-node cluster on this machine, run an example, tear down"
	@echo "make test       the short tests, with packets for each feature      make test-full  all tests, in hours"
	@echo "make test-features  the other lab tests of CI, and the guides      make coverage  branch coverage of plain pytest"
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
	@PATCH_NORTHD=no $(IMAGE) ovnbridge lab run --nodes 3 examples/first-light.yaml
	@echo "== the demo has passed, and its cluster is removed. docs/tutorial.md starts one that keeps running"

# Neither do the short tests.
test:
	@PATCH_NORTHD=no $(MAKE) --no-print-directory test-image

# All parts but test-oldest-ovn use the image's programs. A part that fails does not stop the others.
test-full:
	@$(MAKE) --no-print-directory --keep-going $(PARTS)
	@echo "== all parts of test-full passed"

scheduled-parts:
	@echo $(SCHEDULED_PARTS)

test-tools: test-packages
	@tools/system-packages qemu-system-x86 busybox-static cpio kmod gobgpd systemd automake libtool pkgconf dpkg-dev

test-image: test-packages
	@$(IMAGE_PYTEST) $(SIDE_BY_SIDE) $(SHORT)

# With the host's OVN and Python, which are 23.03 and 3.11 on Debian 12.
test-oldest-ovn: test-packages bytecode
	@$(PYTEST) $(SIDE_BY_SIDE) $(OLDEST_OVN)

test-features: test-packages
	@$(IMAGE_PYTEST) $(SIDE_BY_SIDE) $(FEATURES) $(addprefix --ignore=,$(MAIN))

# Two files at a time, each in a command of its own, so that each gets a guest of its own.
test-main: test-packages
	@$(MAKE) --no-print-directory --keep-going --output-sync -j2 $(MAIN:=.run)

$(MAIN:=.run): %.run:
	@$(IMAGE_PYTEST) $(NOT_LONG) $*

coverage: $(VENV)/.installed
	@env -u OVNBRIDGE_ONLY_LISTED_SKIPS $(BIN)/pytest --cov --cov-report=term --cov-report=html

kernel: $(VENV)/.installed
	@lab/kernel/build

test-image-shuffled: test-packages
	@$(IMAGE_PYTEST) $(SIDE_BY_SIDE) $(SHUFFLED) $(SHORT)

test-features-shuffled: test-packages
	@$(IMAGE_PYTEST) $(SIDE_BY_SIDE) $(SHUFFLED) $(FEATURES)

# atheris has wheels for few platforms, so it is not in the lock.
test-fuzz: $(VENV)/.installed
	@$(PYTHON) -m venv build/atheris && build/atheris/bin/pip install --quiet atheris==3.0.0
	@PYTHONPATH=$$(echo build/atheris/lib/*/site-packages) $(BIN)/python -m tests.fuzz $(MINUTES)
	@$(PYTEST) tests/fuzz

# CONTRIBUTING.md explains the variables. Without SINCE and MUTATE, it takes all groups, and hours.
test-mutations: test-packages
	@$(IMAGE) python -m tests.mutations $(foreach name,$(MUTATE),'$(name)') $(if $(SINCE),--since '$(SINCE)') $(OPTIONS)

test-combinations: test-packages
	@$(IMAGE_PYTHON) -m tests.combinations --minutes $(MINUTES)

test-kernel test-kernel-old: KERNEL_TESTS := tests/kernel/test_kernel_datapath.py
test-kernel-access: KERNEL_TESTS := tests/cluster/test_cluster_access.py -k "not (nftables or iptables or ipvs)"
test-kernel-access-ipvs: KERNEL_TESTS := tests/cluster/test_cluster_access.py tests/cluster/test_tenant_boundary.py -k ipvs
test-kernel-evpn: KERNEL_TESTS := tests/cluster/test_evpn.py -k "not reflector"
test-kernel-evpn-reflector: KERNEL_TESTS := tests/cluster/test_evpn.py -k reflector
test-kernel-cilium: KERNEL_TESTS := tests/kernel/test_cilium_filters.py
test-kernel-ipvs: KERNEL_TESTS := tests/kernel/test_kube_proxy_ipvs.py
test-kernel-nat: KERNEL_TESTS := tests/nat
test-kernel-vlans: KERNEL_TESTS := tests/kernel/test_host_vlans.py
$(KERNEL_PARTS): DATAPATH := kernel
$(KERNEL_PARTS): test-tools
	@$(IMAGE_PYTEST) -v --durations=5 $(KERNEL_TESTS)

# With Debian's packaged kernel. The first command caches pytest's bytecode, which qemu would compile for minutes.
test-kernel-old: test-tools
	@$(IMAGE) python -m pytest --collect-only $(KERNEL_TESTS) > /dev/null
	@$(IMAGE) tools/emulated tools/with-kernel-datapath python -m pytest -v $(KERNEL_TESTS)

# These run the real kube-proxy.
test-kernel-access-ipvs test-kernel-ipvs: nodes

# Always emulated, because the test reserves hugepages.
test-kernel-dpdk: test-tools
	@VARIANT=dpdk $(IMAGE) python -m pytest --collect-only $(KERNEL_TO_DPDK) > /dev/null
	@VARIANT=dpdk $(IMAGE) tools/emulated tools/with-kernel-datapath python -m pytest -v $(KERNEL_TO_DPDK)

test-emulated: test-tools
	@$(IMAGE_PYTEST) $(LONG) tests/emulated

test-dpdk: test-tools nodes image
	@$(BIN)/python image/build.py --variant dpdk
	@VARIANT=dpdk $(IMAGE_PYTEST) $(LONG) tests/dpdk --ignore=$(KERNEL_TO_DPDK)
	@$(IMAGE_PYTEST) $(DPDK_ON_NODES)

test-hosted: test-tools nodes image
	@$(IMAGE_PYTEST) $(HOSTED)

test-cluster: test-tools nodes
	@$(IMAGE_PYTEST) $(SIDE_BY_SIDE) -n 2 -m "slow and not real_kubernetes and not real_nodes" $(NOT_INTEGRATIONS) tests/cluster tests/nat

test-cluster-real: test-tools nodes
	@$(IMAGE_PYTEST) $(SIDE_BY_SIDE) -n 2 -m "real_kubernetes or real_nodes" $(NOT_INTEGRATIONS) tests/cluster

test-integrations: test-tools nodes image
	@tools/neutron > /dev/null
	@kubernetes/build.sh metallb
	@$(IMAGE_PYTEST) $(INTEGRATIONS)

test-console: test-tools kube docs
	@tools/system-packages chromium fonts-inter
	@tools/build-console --check
	@$(IMAGE_PYTEST) -s $(LONG) tests/console

# One file has most of these tests, so the workers share its tests.
test-faults: test-tools kube
	@$(IMAGE_PYTEST) -n 3 --dist worksteal --durations=12 $(LONG) tests/faults

test-failures: test-tools kube
	@$(IMAGE_PYTEST) -v $(LONG) tests/failures

test-components: test-tools nodes
	@$(IMAGE_PYTEST) $(SIDE_BY_SIDE) -n 2 $(LONG) $(addprefix --ignore=,$(MATRICES) $(OWN_PARTS))

multus: test-tools
	@kubernetes/build.sh multus

test-guides: multus image
	@$(IMAGE_PYTEST) -v $(GUIDES_ON_NODES)

test-install: multus image
	@$(IMAGE_PYTEST) $(LONG) tests/install $(NOT_INTEGRATIONS) $(addprefix --ignore=,tests/install/test_upgrade.py $(HOSTED) $(DPDK_ON_NODES) $(MIGRATE_ON_NODES) $(GUIDES_ON_NODES))

$(OLDER_KUBERNETES): test-kubernetes-%: test-tools image
	@OVNBRIDGE_KUBERNETES=$* kubernetes/build.sh nodes
	@OVNBRIDGE_KUBERNETES=$* $(IMAGE_PYTEST) $(LONG) tests/install/test_version_on_nodes.py tests/install/test_rbac.py

test-upgrade: test-tools nodes image
	@$(IMAGE_PYTEST) -s $(LONG) tests/install/test_upgrade.py

test-migration: test-tools nodes image
	@tools/system-packages nginx-light
	@$(IMAGE_PYTEST) -s $(MIGRATE_ON_NODES)

test-migration-charts: test-tools kube
	@$(IMAGE_PYTEST) $(LONG) tests/migration

conformance-tools: test-tools
	@kubernetes/build.sh conformance

test-conformance: conformance-tools
	@$(IMAGE_PYTEST) $(LONG) tests/conformance
	@$(IMAGE_PYTHON) -m ovnbridge_lab.cluster_policies

# The last word of these targets is the mode of kube-proxy.
$(filter test-connections-%,$(CONFORMANCE)): test-connections-%: conformance-tools
	@$(IMAGE_PYTHON) -m ovnbridge_lab.conformance --kube-proxy $* --report build/$@ --group conformance --group connections

$(filter test-services-%,$(CONFORMANCE)): test-services-%: conformance-tools
	@$(IMAGE_PYTHON) -m ovnbridge_lab.conformance --kube-proxy $* --report build/$@ --group services --group "network policies"

test-matrices: test-tools
	@tools/system-packages nginx logrotate zstd
	@$(IMAGE_PYTEST) $(SIDE_BY_SIDE) -n 2 $(LONG) --timeout 1800 $(MATRICES)

test-properties: test-tools
	@$(IMAGE_PYTEST) $(SIDE_BY_SIDE) -n 2 $(RANDOM_EXAMPLES) $(MATRICES)

test-properties-live: test-tools
	@$(IMAGE_PYTEST) $(SIDE_BY_SIDE) $(RANDOM_EXAMPLES) $(addprefix --ignore=,$(MATRICES))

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

crds: $(VENV)/.installed
	@$(BIN)/python tools/generate_crds.py

references annotations: crds
	@$(BIN)/python tools/generate_annotations.py
	@$(BIN)/python tools/generate_references.py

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
