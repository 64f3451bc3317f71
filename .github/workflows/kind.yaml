# Installs the chart on kind with its defaults. This workflow has not run yet: the project's test hosts have no container engine.
name: kind
on:
  schedule:
    - cron: "41 3 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  image:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    container:
      image: debian:12
      options: --privileged --init
    steps:
      - name: Install what make needs
        run: >-
          apt-get update && apt-get install -y --no-install-recommends
          ca-certificates git make gcc libc6-dev python3.11 python3.11-venv automake libtool pkgconf dpkg-dev
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with: {go-version: stable, cache: false}
      - run: git config --global --add safe.directory "$PWD" && make image
      - uses: actions/upload-artifact@v4
        with: {name: image, path: build/image/ovnbridge-amd64.tar, retention-days: 1}
  install:
    needs: image
    runs-on: ubuntu-latest
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        node: ["kindest/node:v1.29.14", "kindest/node:v1.32.2", ""]  # the last is kind's default
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with: {name: image}
      - run: sudo modprobe -a openvswitch geneve
      - run: kind create cluster --config kubernetes/kind/cluster.yaml --image "${{ matrix.node }}"
      - run: kind load image-archive ovnbridge-amd64.tar
      - run: helm install ovnbridge charts/ovnbridge -n kube-system && kubectl-ko/kubectl-ko wait
      - name: Reach a Service on the other node by its name
        run: |
          kubectl wait --for=condition=Ready node --all --timeout=5m
          kubectl -n kube-system rollout status deployment/coredns --timeout=5m
          kubectl run web --image=nginx:1.29 --port=80 --overrides='{"spec": {"nodeName": "kind-worker"}}'
          kubectl expose pod web
          kubectl run client --image=nginx:1.29 --overrides='{"spec": {"nodeName": "kind-control-plane"}}'
          kubectl wait --for=condition=Ready pod web client --timeout=5m
          kubectl exec client -- curl --fail --max-time 5 --retry 10 --retry-all-errors web
      - if: failure()
        run: kind export logs logs
      - if: failure()
        uses: actions/upload-artifact@v4
        with: {name: "logs-${{ strategy.job-index }}", path: logs}
