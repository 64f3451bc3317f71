# Generated from tests/parts.toml by `make references`.
CI_PARTS := test-image test-oldest-ovn test-features test-main
SCHEDULED_PARTS := test-image-shuffled test-features-shuffled test-fuzz test-combinations test-sequences test-kernel test-kernel-dataplane test-kernel-old test-kernel-cilium test-kernel-ipvs test-kernel-nat test-kernel-vlans test-kernel-access test-kernel-connections test-kernel-access-ipvs test-kernel-evpn test-kernel-evpn-reflector test-kernel-dpdk test-dpdk test-hosted test-emulated test-cluster test-cluster-real test-integrations test-console test-faults test-failures test-components test-install test-machines test-machines-upgrade test-guides test-kubernetes-1.29 test-kubernetes-1.32 test-upgrade test-migration test-migration-charts test-conformance test-connections-nftables test-connections-none test-services-nftables test-services-none test-matrices test-properties test-properties-live

test-image: test-packages
	@$(PYTEST_PART) $(SIDE_BY_SIDE)

test-oldest-ovn: test-packages bytecode
	@$(BIN)/python -m pytest --part=$@ $(SIDE_BY_SIDE)

test-features: test-packages
	@$(PYTEST_PART) -n 6

test-main: PATHS := tests/cluster/test_cluster_access.py tests/cluster/test_policies.py tests/cluster/test_service_packets.py tests/kernel/test_dataplane.py tests/kernel/test_kernel_datapath.py
test-main: test-packages
	@$(PYTEST_EACH_PATH)

test-image-shuffled: test-packages
	@$(PYTEST_PART) $(SIDE_BY_SIDE) $(SHUFFLED)

test-features-shuffled: test-packages
	@$(PYTEST_PART) $(SIDE_BY_SIDE) $(SHUFFLED)

test-fuzz: $(VENV)/.installed
	@$(PYTHON) -m venv build/atheris && build/atheris/bin/pip install --quiet atheris==3.0.0
	@PYTHONPATH=$$(echo build/atheris/lib/*/site-packages) $(BIN)/python -m tests.fuzz $(MINUTES)
	@$(BIN)/python -m pytest tests/fuzz

test-combinations: test-packages
	@$(IMAGE_PYTHON) -m tests.combinations --minutes $(MINUTES)

test-sequences: test-packages
	@$(IMAGE_PYTHON) -m tests.combinations.sequences --minutes $(MINUTES)

test-kernel: DATAPATH := kernel
test-kernel: test-tools
	@$(PYTEST_PART)

test-kernel-dataplane: DATAPATH := kernel
test-kernel-dataplane: test-tools
	@$(PYTEST_PART)

test-kernel-old: DATAPATH := kernel
test-kernel-old: test-tools
	@$(PYTEST_EMULATED)

test-kernel-cilium: DATAPATH := kernel
test-kernel-cilium: test-tools
	@$(PYTEST_PART)

test-kernel-ipvs: DATAPATH := kernel
test-kernel-ipvs: test-tools nodes
	@$(PYTEST_PART)

test-kernel-nat: DATAPATH := kernel
test-kernel-nat: test-tools
	@$(PYTEST_PART)

test-kernel-vlans: DATAPATH := kernel
test-kernel-vlans: test-tools
	@$(PYTEST_PART)

test-kernel-access: DATAPATH := kernel
test-kernel-access: test-tools
	@$(PYTEST_PART)

test-kernel-connections: DATAPATH := kernel
test-kernel-connections: test-tools
	@$(PYTEST_PART)

test-kernel-access-ipvs: DATAPATH := kernel
test-kernel-access-ipvs: test-tools nodes
	@$(PYTEST_PART)

test-kernel-evpn: DATAPATH := kernel
test-kernel-evpn: test-tools
	@$(PYTEST_PART)

test-kernel-evpn-reflector: DATAPATH := kernel
test-kernel-evpn-reflector: test-tools
	@$(PYTEST_PART)

test-kernel-dpdk: DATAPATH := kernel
test-kernel-dpdk: test-tools
	@export VARIANT=dpdk && $(PYTEST_EMULATED)

test-dpdk: test-tools nodes image
	@$(BIN)/python image/build.py --variant dpdk
	@VARIANT=dpdk $(PYTEST_PART) tests/dpdk
	@$(PYTEST_PART) tests/install/test_dpdk_on_nodes.py

test-hosted: test-tools nodes image
	@$(PYTEST_PART)

test-emulated: test-tools
	@$(PYTEST_PART)

test-cluster: test-tools nodes
	@$(PYTEST_PART) -n 2

test-cluster-real: test-tools nodes
	@$(PYTEST_PART) -n 2

test-integrations: test-tools nodes image
	@tools/neutron > /dev/null
	@kubernetes/build.sh metallb
	@$(PYTEST_PART)

test-console: test-tools kube docs
	@tools/system-packages chromium fonts-inter
	@tools/build-console --check
	@$(PYTEST_PART) -s

test-faults: test-tools kube
	@$(PYTEST_PART) -n 3 --dist worksteal

test-failures: test-tools kube
	@$(PYTEST_PART)

test-components: test-tools nodes
	@$(PYTEST_PART) -n 2

test-install: multus image
	@$(PYTEST_PART)

test-machines: test-tools kernel image
	@tools/system-packages --only debootstrap eatmydata dnsmasq-base e2fsprogs openssh-client
	@export OVNBRIDGE_KUBERNETES=1.34 && kubernetes/build.sh nodes && $(BIN)/python -m pytest --part=$@ -xv --durations=0

test-machines-upgrade: test-tools kernel image
	@tools/system-packages --only debootstrap eatmydata dnsmasq-base e2fsprogs openssh-client
	@export OVNBRIDGE_KUBERNETES=1.34 && kubernetes/build.sh nodes && $(BIN)/python -m pytest --part=$@ -s

test-guides: multus image
	@$(PYTEST_PART)

test-kubernetes-1.29: test-tools image
	@export OVNBRIDGE_KUBERNETES=1.29 && kubernetes/build.sh nodes && $(PYTEST_PART)

test-kubernetes-1.32: test-tools image
	@export OVNBRIDGE_KUBERNETES=1.32 && kubernetes/build.sh nodes && $(PYTEST_PART)

test-upgrade: test-tools nodes image
	@$(PYTEST_PART) -s

test-migration: test-tools nodes image
	@tools/system-packages nginx-light
	@$(PYTEST_PART) -s

test-migration-charts: test-tools kube
	@$(PYTEST_PART)

test-conformance: conformance-tools
	@$(PYTEST_PART)
	@$(IMAGE_PYTHON) -m ovnbridge_lab.cluster_policies

test-connections-nftables: conformance-tools
	@$(UPSTREAM_TESTS) --kube-proxy nftables --group conformance --group connections

test-connections-none: conformance-tools
	@$(UPSTREAM_TESTS) --kube-proxy none --group conformance --group connections

test-services-nftables: conformance-tools
	@$(UPSTREAM_TESTS) --kube-proxy nftables --group services --group 'network policies'

test-services-none: conformance-tools
	@$(UPSTREAM_TESTS) --kube-proxy none --group services --group 'network policies'

test-matrices: test-tools
	@tools/system-packages nginx logrotate zstd
	@$(PYTEST_PART) -n 2 --timeout 1800

test-properties: test-tools
	@$(PYTEST_PART) -n 2 $(RANDOM_EXAMPLES)

test-properties-live: test-tools
	@$(PYTEST_PART) -n 3 $(RANDOM_EXAMPLES)
