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
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        run: echo "parts=$(make scheduled-parts | jq --raw-input --compact-output 'split(" ")')" >> "$GITHUB_OUTPUT"
  part:
    needs: list
    name: ${{ matrix.part }}
    runs-on: ubuntu-latest
    timeout-minutes: 120  # without the cache, a part first builds Kubernetes
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    container:
      image: debian:12
      options: --privileged --init  # the labs create network and mount namespaces
      volumes: [/var/tmp]  # containerd on the lab's nodes cannot keep its snapshots on an overlay file system
    steps:
      - name: Install what make needs
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make gcc libc6-dev python3.11 python3.11-venv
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
          key: ${{ matrix.part }}-${{ hashFiles('kubernetes/**', 'tools/helm') }}
      - run: git config --global --add safe.directory "$PWD" && make "$PART"
        env:
          PART: ${{ matrix.part }}
