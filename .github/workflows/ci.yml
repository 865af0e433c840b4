name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        command:
          - .ci/run
          - make rustdoc
          - make playground ARGS="--seconds 45 --chaos"
          - cargo install --locked cargo-semver-checks@0.51.0 && make semver
    runs-on: ubuntu-latest
    timeout-minutes: 60
    # `tools/scripts/setup` installs Debian's packages, and some tests mount disks and create network namespaces.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          # `make semver` builds the last release.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup component add clippy rustfmt
      - run: ${{ matrix.command }}
