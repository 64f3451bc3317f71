# The rules that prepare a host and build the image. Makefile includes them.
# Each path is relative, because make splits one that has a space.

# The oldest supported Python if the host has it, because the image's programs bring a newer one.
ifndef PYTHON
  PYTHON := $(shell python3.11 -V > /dev/null 2>&1 && echo python3.11 || echo python3)
endif
export PYTHON
VENV := .venv
BIN := $(VENV)/bin
SHIM := build/cni-shim/kube-ovn
QUIETLY := tools/quietly
IMAGE := tools/with-image-programs

.PHONY: prerequisites system bytecode image-programs test-packages lock lock-debian image release

# What the user has typed, also in a make that this one starts. tools/check-host repeats it.
ifndef MAKE_GOALS
  export MAKE_GOALS := $(MAKECMDGOALS)
endif

demo test-packages: CHECKS := lab
prerequisites:
	@tools/check-host $(or $(CHECKS),build)

system: prerequisites
	@tools/system-packages

$(VENV)/.installed: requirements-dev.lock pyproject.toml setup.py | prerequisites
	@tools/python-environment $(PYTHON) $(VENV)
	@touch $@

$(SHIM): $(wildcard cni-shim/*.c cni-shim/*.h cni-shim/Makefile) | prerequisites
	@echo "== compiling the CNI plug-in"
	@$(QUIETLY) $(MAKE) --no-print-directory -C cni-shim all OUT=../$(@D)

# A lab starts many processes at once, and each would compile the same modules.
bytecode: $(VENV)/.installed
	@$(BIN)/python -m compileall -q ovnbridge lab/ovnbridge_lab

image-programs: $(VENV)/.installed
	@$(IMAGE) true

test-packages: system $(VENV)/.installed $(SHIM)
	@tools/system-packages --only dpkg-dev $$(command -v git > /dev/null || echo git) \
		$$(command -v promtool > /dev/null || echo prometheus)
	@tools/helm version > /dev/null

# What runs, and what develops and builds it: both for every Python and processor that we support, without index addresses.
LOCK := uv pip compile --quiet --universal --python-version 3.11 --generate-hashes --no-header --no-annotate
lock: $(VENV)/.installed lock-debian
	@$(BIN)/$(LOCK) --output-file requirements.lock pyproject.toml
	@$(BIN)/$(LOCK) --constraints requirements.lock --all-extras --output-file requirements-dev.lock pyproject.toml
	@$(BIN)/$(subst --universal,,$(LOCK)) --output-file lab/neutron/requirements.lock lab/neutron/requirements.in
	@echo py-rattler | $(BIN)/$(LOCK) --output-file tools/helm.lock -

lock-debian: prerequisites
	@$(PYTHON) image/refresh_lock.py

# ARCH=arm64 for the other kind of processor; needs gcc-aarch64-linux-gnu. VARIANT=dpdk for DPDK nodes.
image: $(VENV)/.installed
	@$(BIN)/python image/build.py $(if $(ARCH),--arch $(ARCH)) $(if $(VARIANT),--variant $(VARIANT))

# The images for amd64 and arm64, the chart, the wheels and the plug-in. CONTRIBUTING.md lists the variables that it needs.
release: $(VENV)/.installed
	@PYTHONPATH=image $(BIN)/python tools/build_release.py
