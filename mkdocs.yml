site_name: ovnbridge
site_description: A Kubernetes network built on OVN, and a replacement for Kube-OVN
site_dir: build/site
hooks: [tools/mkdocs_hooks.py]
plugins: [search]

theme:
  name: material
  font: false
  features: [navigation.sections, content.code.copy]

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
  - index.md
  - Install:
      - install/install.md
      - install/upgrade.md
      - install/migrate-from-kube-ovn.md
  - Guides:
      - guide/index.md
      - guide/subnets.md
      - guide/addresses.md
      - guide/vpcs.md
      - guide/underlay.md
      - guide/egress.md
      - guide/bgp.md
      - guide/security-groups.md
      - guide/qos.md
      - guide/multus.md
      - guide/interconnection.md
  - Operate:
      - operations/troubleshooting.md
      - operations/kubectl-ko.md
      - operations/doctor.md
      - operations/alerts.md
      - operations/security.md
  - Reference:
      - reference/chart-values.md
      - reference/annotations.md
      - reference/services.md
      - reference/policies.md
      - reference/host-networking.md
      - reference/differences.md
      - reference/unsupported.md
      - reference/compatibility.md
      - reference/performance.md
      - CHANGELOG.md
  - Develop:
      - CONTRIBUTING.md
      - develop/lab.md
      - develop/architecture.md
      - develop/extending.md
      - CNI plug-in: cni-shim/README.md
      - Benchmarks: bench/README.md
