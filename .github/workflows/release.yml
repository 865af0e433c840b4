name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  tests:
    uses: ./.github/workflows/ci.yml

  # Without caches, so that the packages come from nothing but the tag.
  build:
    needs: tests
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    env:
      # rustup installs it at the first call of cargo.
      RUSTUP_TOOLCHAIN: "1.100"
      RUSTUP_AUTO_INSTALL: "1"
      DEBEMAIL: ${{ vars.DEBEMAIL }}
    steps:
      - uses: actions/checkout@v7
      - run: make check-tag package image TAG="$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.arch }}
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
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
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
