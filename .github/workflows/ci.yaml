name: CI
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:  # from release.yaml
permissions:
  contents: read
jobs:
  plain:  # as a contributor runs it: no root, no OVN, and the newest libraries
    runs-on: ubuntu-latest
    timeout-minutes: 30
    strategy:
      matrix:
        python: ["3.11", "3.12", "3.13", "3.14"]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/setup-python@v5
        with:
          python-version: ${{ matrix.python }}
      - run: pip install -e '.[dev]'
      - run: pytest ${{ matrix.python == '3.14' && '--cov' || '' }}
  list:
    runs-on: ubuntu-latest
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        run: echo "jobs=$(tools/generate_test_parts.py --jobs ci | jq --compact-output '[{part:"lint"}] + .')" >> "$GITHUB_OUTPUT"
  ci:  # .ci/run, with a job for each of its parts
    needs: list
    name: ${{ matrix.part }}
    runs-on: ubuntu-latest
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include: ${{ fromJSON(needs.list.outputs.jobs) }}
    container:
      image: debian:12
      options: --privileged --init --pid=host  # the labs create network and mount namespaces
      volumes: ["/lib/modules:/lib/modules:ro"]
    steps:
      - name: Install what make needs
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make gcc libc6-dev python3-venv
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # the compatibility tests read earlier releases
      - name: Load the runner's modules, so that the labs use its kernel datapath
        run: tools/runner-modules
      - run: git config --global --add safe.directory "$PWD" && .ci/run "$PART"
        env:
          PART: ${{ matrix.part }}
