# Tries the packages that Debian has today, and repeats the locked build. docs/develop/build.md explains both.
name: Newest packages
on:
  schedule:
    - cron: "43 3 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  build:
    name: ${{ matrix.packages }}
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        packages: [newest, locked]
    container:
      image: debian:12
      options: --privileged --init  # the labs create network and mount namespaces
    steps:
      - name: Install what make needs
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make gcc libc6-dev python3-venv
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # the compatibility tests read earlier releases
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - if: matrix.packages == 'locked'
        run: tools/compare-builds
      - if: matrix.packages == 'newest'
        run: make lock-debian && make image && .ci/run
      - if: matrix.packages == 'newest' && !cancelled()
        uses: actions/upload-artifact@v4
        with:
          name: debian.lock
          path: image/debian.lock
