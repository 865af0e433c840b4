name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: seeds of members
            run: make sim SEEDS=2000 ARGS="--first $((GITHUB_RUN_NUMBER * 2000))"
          - name: seeds of stores
            run: make sim SEEDS=500 STORES=1 ARGS="--first $((GITHUB_RUN_NUMBER * 500))"
          - name: seeds of holds
            run: make sim SEEDS=500 ARGS="--holds --first $((GITHUB_RUN_NUMBER * 500))"
          - name: seeds of two data centres
            run: make sim SEEDS=1000 ARGS="--sites --first $((GITHUB_RUN_NUMBER * 1000))"
          - name: seeds of recoveries
            run: make sim SEEDS=500 ARGS="--recovery --first $((GITHUB_RUN_NUMBER * 500))"
          - name: incidents
            run: make sim SEEDS=500 ARGS="--incidents --first $((GITHUB_RUN_NUMBER * 500))"
          - name: histories of the planner
            run: make one T=the_population ARGS="--ignored --nocapture"
          - name: fuzzing
            run: |
              rustup toolchain install nightly
              cargo install --locked cargo-fuzz
              cargo build -p fuzz
              for parser in $(target/debug/parser 2>&1 | tail -n +2); do
                PARSER=$parser cargo +nightly fuzz run --fuzz-dir tests/fuzz --features libfuzzer parser -- -max_total_time=60
              done
          - name: packages
            run: |
              apt-get update && apt-get install -y pipx
              pipx install --include-deps cargo-zigbuild
              PATH=$PATH:$HOME/.local/bin make package
          - name: dependencies
            run: |
              cargo install --locked cargo-deny
              make audit
    runs-on: ubuntu-latest
    timeout-minutes: 350
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD"
      - run: ${{ matrix.run }}
