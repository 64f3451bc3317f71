site_name: ovnbridge
site_description: A Kubernetes network built on OVN, and a replacement for Kube-OVN
site_dir: build/site
hooks: [tools/mkdocs_hooks.py]
plugins: [search]

theme:
  name: material
  font: false
  features: [navigation.sections, content.code.copy]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}

markdown_extensions:
  - toc: {permalink: true}
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
          format: !!python/name:pymdownx.superfences.fence_code_format

# `--strict` turns these warnings into errors.
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

nav:
  - Overview: index.md
  - concepts.md
  - tutorial.md
  - Install:
      - install/requirements.md
      - install/install.md
      - install/command.md
      - install/distributions.md
      - install/hosted.md
      - install/upgrade.md
      - install/migrate-from-kube-ovn.md
      - install/migrate-by-hand.md
      - install/kube-ovn-values.md
      - install/kube-ovn-manifests.md
      - install/cozystack.md
      - install/harvester.md
      - install/genestack.md
      - install/uninstall.md
  - Guides:
      - guide/index.md
      - guide/subnets.md
      - guide/addresses.md
      - guide/vpcs.md
      - guide/cluster-access.md
      - guide/tenant-networks.md
      - guide/network-classes.md
      - guide/underlay.md
      - guide/egress.md
      - guide/nat.md
      - guide/egress-gateway.md
      - guide/nat-gateway.md
      - guide/services.md
      - guide/load-balancers.md
      - guide/vpc-services.md
      - guide/network-policies.md
      - guide/domain-names.md
      - guide/flow-records.md
      - guide/flow-export.md
      - guide/console.md
      - guide/security-groups.md
      - guide/qos.md
      - guide/mirroring.md
      - guide/multus.md
      - guide/hardware-offload.md
      - guide/dpdk.md
      - guide/bgp.md
      - guide/evpn.md
      - guide/interconnection.md
      - guide/kubevirt.md
      - guide/cilium.md
      - guide/submariner.md
      - guide/metallb.md
      - guide/openstack.md
      - guide/monitoring.md
  - Operate:
      - operations/troubleshooting.md
      - operations/kubectl-ko.md
      - operations/doctor.md
      - operations/plan.md
      - operations/policy.md
      - operations/sysdump.md
      - operations/alerts.md
      - operations/failures.md
      - operations/sizing.md
      - operations/many-vpcs.md
      - operations/databases.md
      - operations/controller.md
      - operations/webhook.md
      - operations/security.md
      - SECURITY.md
      - operations/tenancy.md
      - operations/encrypted-tunnels.md
  - Reference:
      - reference/flags.md
      - reference/environment.md
      - reference/chart-values.md
      - reference/custom-resources.md
      - reference/annotations.md
      - reference/metrics.md
      - reference/logs.md
      - reference/services.md
      - reference/policies.md
      - reference/flow-format.md
      - reference/nat.md
      - reference/host-networking.md
      - reference/cluster-access.md
      - reference/api-access.md
      - reference/differences.md
      - reference/limits.md
      - reference/unsupported.md
      - reference/compatibility.md
      - reference/performance.md
      - reference/glossary.md
      - CHANGELOG.md
  - Develop:
      - develop/lab.md
      - develop/combinations.md
      - develop/architecture.md
      - develop/features.md
      - develop/extending.md
      - CONTRIBUTING.md
      - CNI plug-in: cni-shim/README.md
      - Benchmarks: bench/README.md
      - bench/results.md
