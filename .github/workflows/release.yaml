# Publishes a version tag. CONTRIBUTING.md describes the results, and the variable and secrets that this needs.
name: Release
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/ci.yaml
  # This job runs the code of other projects, so it has no permission to write.
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      image: debian:12
    steps:
      - name: Install what make needs
        run: >-
          apt-get update && apt-get install -y --no-install-recommends ca-certificates git make gcc libc6-dev
          python3.11 python3.11-venv gcc-aarch64-linux-gnu libc6-dev-arm64-cross automake libtool pkgconf dpkg-dev
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - run: make release
        env:
          RELEASE_TAG: ${{ github.ref_name }}
          REGISTRY: ${{ vars.REGISTRY }}
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: build/release
          compression-level: 0
          if-no-files-found: error
          retention-days: 7
  publish:
    needs: [test, build]
    runs-on: ubuntu-latest
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - name: Install skopeo and build helm
        run: sudo apt-get update && sudo apt-get install -y --no-install-recommends skopeo && tools/helm version
      - uses: actions/download-artifact@v4
        with:
          name: release
          path: build/release
      - name: Push the images and the chart
        run: tools/publish-release
        env:
          REGISTRY_USER: ${{ secrets.REGISTRY_USER || github.actor }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD || github.token }}
      - name: Create the release with its files
        run: |
          changelog=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md
          gh release create "$GITHUB_REF_NAME" build/release/files/* --verify-tag --notes "See the [changelog]($changelog)."
        env:
          GH_TOKEN: ${{ github.token }}
