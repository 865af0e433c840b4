name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  # The release that pd-rs is compared with.
  TESTED: v8.5.7

jobs:
  check:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: real programs
            cache: real
            run: make real-programs last-release test-real REAL="$TESTED" ARGS="--skip comparison::"
          - name: newest real programs
            cache: real
            run: |
              make real-programs last-release test-real REAL=latest ARGS="--skip comparison:: --skip monitoring::"
          - name: comparison with tikv/pd
            cache: test
            run: |
              make real-programs test-real REAL="$TESTED" T=comparison::
          - name: soak
            cache: soak
            run: make real-programs soak REAL="$TESTED"
          - name: upgrade from the last release
            cache: real
            run: make test-upgrade
          - name: upgrade from 1.1, also during a switch
            cache: upgrade-1.1
            run: |
              make real-programs test-upgrade test-real BASE=fe295af9 REAL="$TESTED" T=switch::a_switch_that_an_earlier
          - name: long tests
            cache: test
            run: make test-long
          - name: power cuts
            cache: test
            run: make power-cuts ARGS="--seed $GITHUB_RUN_NUMBER --cuts 2000"
          - name: power cuts with encryption
            cache: test
            run: make power-cuts ENCRYPTED=1 ARGS="--seed $GITHUB_RUN_NUMBER --cuts 2000"
          - name: histories of the planner
            cache: test
            run: make one T=the_population ARGS="--ignored --nocapture"
          - name: seeds of members
            cache: sim
            run: make sim SEEDS=2000 ARGS="--first $((GITHUB_RUN_NUMBER * 2000))"
          - name: seeds of stores
            cache: sim
            run: make sim SEEDS=500 STORES=1 ARGS="--first $((GITHUB_RUN_NUMBER * 500))"
          - name: seeds of holds
            cache: sim
            run: make sim SEEDS=500 ARGS="--holds --first $((GITHUB_RUN_NUMBER * 500))"
          - name: seeds of two data centres
            cache: sim
            run: make sim SEEDS=1000 ARGS="--sites --first $((GITHUB_RUN_NUMBER * 1000))"
          - name: seeds of recoveries
            cache: sim
            run: make sim SEEDS=500 ARGS="--recovery --first $((GITHUB_RUN_NUMBER * 500))"
          - name: incidents
            cache: sim
            run: make sim SEEDS=2000 ARGS="--incidents --first $((GITHUB_RUN_NUMBER * 2000))"
          - name: deliberate bugs
            run: make sim-bugs
          - name: fuzzing
            cache: fuzz
            run: make fuzz
          - name: packages
            cache: packages
            run: make test-packages
          - name: dependencies
            cache: audit
            run: make audit
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --shm-size 6g --ulimit nofile=1048576
    steps:
      - uses: actions/checkout@v7
        with:
          # `make last-release` needs its commit.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
        with:
          cache: ${{ matrix.cache }}
      - run: ${{ matrix.run }}
      - if: failure() || cancelled()
        uses: ./.github/actions/keep-logs

  # This job needs the runner's Docker, so it cannot run in the container of the others.
  images:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      RUSTUP_TOOLCHAIN: "1.100"
      RUSTUP_AUTO_INSTALL: "1"
    steps:
      - uses: actions/checkout@v7
      - run: make package image
      - run: make image ARGS=--target=minimal
