name: CI
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:  # from release.yaml
permissions:
  contents: read
jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      image: debian:12
      options: --privileged --init  # the labs create network and mount namespaces
    steps:
      - name: Install what make needs
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make gcc libc6-dev python3.11 python3.11-venv
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # the compatibility tests read earlier releases
      - run: git config --global --add safe.directory "$PWD" && .ci/run
