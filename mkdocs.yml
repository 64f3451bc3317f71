site_name: ovnbridge
site_description: A Kubernetes network built on OVN, and a replacement for Kube-OVN
site_dir: build/site
hooks: [tools/mkdocs_hooks.py, tools/mkdocs_offline.py]
plugins: [search]
extra_css: [style.css]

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
      - install/uninstall.md
      - Replace Kube-OVN:
          - install/migrate-from-kube-ovn.md
          - install/migrate-by-hand.md
          - install/kube-ovn-values.md
          - install/kube-ovn-manifests.md
          - install/cozystack.md
          - install/harvester.md
          - install/genestack.md
  - Guides:
      - All guides: guide/index.md
      - Give pods a network:
          - guide/subnets.md
          - guide/addresses.md
          - guide/underlay.md
          - guide/multus.md
      - Separate tenants:
          - guide/vpcs.md
          - guide/cluster-access.md
          - guide/tenant-networks.md
          - guide/tenant-connections.md
          - guide/network-classes.md
          - guide/limits-and-usage.md
          - guide/platform.md
      - Reach the outside:
          - guide/egress.md
          - guide/nat.md
          - guide/nat-gateway.md
          - guide/egress-gateway.md
          - guide/bgp.md
          - guide/evpn.md
      - Publish Services:
          - guide/services.md
          - guide/load-balancers.md
          - guide/vpc-services.md
          - guide/metallb.md
      - Restrict traffic:
          - guide/network-policies.md
          - guide/domain-names.md
          - guide/security-groups.md
          - guide/qos.md
      - Observe traffic:
          - guide/console.md
          - guide/flow-records.md
          - guide/flow-export.md
          - guide/mirroring.md
          - guide/monitoring.md
      - Run virtual machines and fast NICs:
          - guide/kubevirt.md
          - guide/hardware-offload.md
          - guide/dpdk.md
      - Connect other systems:
          - guide/interconnection.md
          - guide/submariner.md
          - guide/cilium.md
          - guide/openstack.md
  - Operate:
      - Diagnose:
          - operations/troubleshooting.md
          - operations/verify.md
          - reference/limits.md
          - operations/kubectl-ko.md
          - operations/doctor.md
          - operations/plan.md
          - operations/policy.md
          - operations/sysdump.md
      - Keep it running:
          - operations/alerts.md
          - operations/failures.md
          - operations/databases.md
          - operations/controller.md
          - operations/sizing.md
          - operations/many-vpcs.md
      - Secure:
          - operations/security.md
          - operations/tenancy.md
          - operations/webhook.md
          - operations/tunnel.md
          - operations/encrypted-tunnels.md
          - SECURITY.md
  - Reference:
      - reference/glossary.md
      - Settings and output:
          - reference/flags.md
          - reference/environment.md
          - reference/chart-values.md
          - reference/custom-resources.md
          - reference/annotations.md
          - reference/metrics.md
          - reference/reasons.md
          - reference/logs.md
          - reference/flow-format.md
      - Behaviour:
          - reference/services.md
          - reference/policies.md
          - reference/nat.md
          - reference/host-networking.md
          - reference/cluster-access.md
          - reference/userspace-datapath.md
          - reference/performance.md
          - reference/tested.md
      - Kube-OVN and releases:
          - reference/differences.md
          - reference/unsupported.md
          - reference/compatibility.md
          - CHANGELOG.md
  - Develop:
      - develop/architecture.md
      - develop/feature-design.md
      - develop/ovn.md
      - develop/features.md
      - develop/extending.md
      - develop/build.md
      - develop/lab.md
      - develop/combinations.md
      - CONTRIBUTING.md
      - CNI plug-in: cni-shim/README.md
      - Benchmarks: bench/README.md
