# The rules that prepare a host and build the image. Makefile includes them.
PYTHON ?= python3.11
VENV := .venv
BIN := $(VENV)/bin
SHIM := build/cni-shim/kube-ovn
QUIETLY := tools/quietly
IMAGE := tools/with-image-programs

.PHONY: system bytecode image-programs test-packages lock image release

system:
	@tools/system-packages

$(VENV)/.installed: requirements-dev.lock pyproject.toml setup.py
	@echo "== virtual environment: installing pinned Python packages into $(VENV)"
	@$(PYTHON) -m venv $(VENV)
	@$(QUIETLY) $(BIN)/pip install --disable-pip-version-check --require-hashes -r requirements-dev.lock
	@rm -rf ovnbridge.egg-info  # one of an older version would hide the commands that have come since
	@$(QUIETLY) $(BIN)/pip install --disable-pip-version-check --no-index --no-deps --no-build-isolation -e .
	@touch $@

$(SHIM): $(wildcard cni-shim/*.c cni-shim/*.h cni-shim/Makefile)
	@echo "== compiling the CNI plug-in"
	@$(QUIETLY) $(MAKE) --no-print-directory -C cni-shim all OUT=$(abspath build/cni-shim)

# Tests start hundreds of processes. Where PYTHONDONTWRITEBYTECODE is set, each would compile its modules again.
bytecode: $(VENV)/.installed
	@$(BIN)/python -m compileall -q ovnbridge lab/ovnbridge_lab

# The first run downloads them and compiles ovn-northd, so `make test` runs its other half meanwhile.
image-programs:
	@$(IMAGE) true

test-packages: system $(VENV)/.installed $(SHIM)
	@command -v git > /dev/null || tools/system-packages git
	@command -v promtool > /dev/null || tools/system-packages prometheus
	@tools/helm version > /dev/null

# What runs, and what develops and builds it: both for every Python and processor that we support, without index addresses.
LOCK := uv pip compile --quiet --universal --python-version 3.11 --generate-hashes --no-header --no-annotate
lock: $(VENV)/.installed
	@$(BIN)/$(LOCK) --output-file requirements.lock pyproject.toml
	@$(BIN)/$(LOCK) --constraints requirements.lock --all-extras --output-file requirements-dev.lock pyproject.toml
	@$(BIN)/$(subst --universal,,$(LOCK)) --output-file lab/neutron/requirements.lock lab/neutron/requirements.in
	@echo py-rattler | $(BIN)/$(LOCK) --output-file tools/helm.lock -

# ARCH=arm64 for the other kind of processor; needs gcc-aarch64-linux-gnu. VARIANT=dpdk for DPDK nodes.
image: $(VENV)/.installed
	@$(BIN)/python image/build.py $(if $(ARCH),--arch $(ARCH)) $(if $(VARIANT),--variant $(VARIANT))

# The images for amd64 and arm64, the chart, the wheels and the plug-in. CONTRIBUTING.md lists the variables that it needs.
release: $(VENV)/.installed
	@PYTHONPATH=image $(BIN)/python tools/build_release.py
