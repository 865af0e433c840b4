name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    # Naming the shell turns on `pipefail`.
    shell: bash

jobs:
  build:
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - name: Check that the tag matches the version and the changelog
        run: |
          version=${GITHUB_REF_NAME#v}
          grep -qxF "version = \"$version\"" Cargo.toml || { echo "::error::Cargo.toml does not have version $version"; exit 1; }
          grep -qxF "## $version" CHANGELOG.md || { echo "::error::CHANGELOG.md has no section $version"; exit 1; }
      - name: Install the build tools
        run: |
          rustup toolchain install 1.95 --profile minimal
          rustup default 1.95
          pipx install --include-deps cargo-zigbuild
      - run: make package
        env:
          DEBEMAIL: ${{ vars.DEBEMAIL }}
      - name: Build the image, and check that it runs
        env:
          ARCH: ${{ matrix.arch }}
        run: |
          version=${GITHUB_REF_NAME#v}
          docker build -f deploy/container/Containerfile -t "pd-rs:$version" .
          docker run --rm "pd-rs:$version" --version | grep -F "$version"
          docker save "pd-rs:$version" | gzip -n >"target/package/pd-rs_${version}_$ARCH.image.tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.arch }}
          path: |
            target/package/*.deb
            target/package/*.tar.gz
          if-no-files-found: error

  # Only this job may write, and it runs no code of the dependencies.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: sha256sum -- *.deb *.tar.gz >SHA256SUMS
      - name: Attach the files to a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          tree=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME
          gh release create "$GITHUB_REF_NAME" ./* --draft --verify-tag --title "pd-rs ${GITHUB_REF_NAME#v}" \
            --notes "Read the [changelog]($tree/CHANGELOG.md) before you [install]($tree/docs/install.md) or upgrade."
