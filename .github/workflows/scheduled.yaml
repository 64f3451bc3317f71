# The parts of `make test-full` that .ci/run leaves out, each in a job of its own.
name: Scheduled tests
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-latest
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        run: echo "jobs=$(tools/generate_test_parts.py --jobs scheduled)" >> "$GITHUB_OUTPUT"
  part:
    needs: list
    name: ${{ matrix.part }}
    runs-on: ubuntu-latest
    timeout-minutes: 120  # without the cache, a part first builds Kubernetes
    strategy:
      fail-fast: false
      matrix:
        include: ${{ fromJSON(needs.list.outputs.jobs) }}
    env:
      OVNBRIDGE_SHARED: /var/tmp/other-projects
    container:
      image: debian:12
      options: --privileged --init --pid=host  # the labs create network and mount namespaces
      volumes:
        - /lib/modules:/lib/modules:ro
        - /var/tmp  # containerd on the lab's nodes cannot keep its snapshots on an overlay file system
    steps:
      - name: Install what make needs
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make gcc libc6-dev python3-venv
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # the compatibility and upgrade tests read earlier releases
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - uses: actions/cache@v4
        with:
          path: ~/.cache/ovnbridge
          key: ${{ hashFiles('kubernetes/**', 'tools/helm', 'image/debian.lock', 'image/*northd*') }}-${{ matrix.part }}
      - if: contains(matrix.downloads, 'micromamba')
        uses: mamba-org/setup-micromamba@v2
      - name: Fetch the files of other projects that this part reads
        if: contains(matrix.downloads, 'files')
        run: make bytecode && .venv/bin/python tools/fetch_reference.py "$OVNBRIDGE_SHARED"
      - name: Load the runner's modules, so that the labs use its kernel datapath
        run: tools/runner-modules
      - run: git config --global --add safe.directory "$PWD" && make "$PART"
        env:
          PART: ${{ matrix.part }}
