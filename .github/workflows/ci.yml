# `test-archive` and the shards together are the gate, `.ci/run`.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with:
          cache: test
      - run: make test-archive
      - uses: actions/upload-artifact@v7
        with:
          name: tests
          path: target/tests.tar.zst
          compression-level: 0
          retention-days: 1
          overwrite: true

  test:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4]
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    container:
      image: rust:1.100-bookworm
      # Some tests mount disks and create network namespaces.
      options: --privileged --init --shm-size 1g
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
      - uses: actions/download-artifact@v8
        with:
          name: tests
          path: target
      - run: make test-shard SHARD=${{ matrix.shard }}/${{ strategy.job-total }}
      - if: failure() || cancelled()
        uses: ./.github/actions/keep-logs

  check:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - {name: rustdoc, make: rustdoc}
          - {name: semver, make: semver}
          - {name: playground, make: playground ARGS="--seconds 45 --chaos"}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: rust:1.100-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v7
        with:
          # `make semver` builds the last release.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
        with:
          cache: ${{ matrix.name }}
      - run: make ${{ matrix.make }}
      - if: failure() || cancelled()
        uses: ./.github/actions/keep-logs
