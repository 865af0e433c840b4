name: Prepare
description: Adds the tools that the Rust image lacks, and restores the compiled dependencies.

inputs:
  cache:
    description: Jobs with the same name share their compiled dependencies. Without a name, nothing is restored.
    default: ""

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$PWD"
        rustup component add clippy rustfmt
    # Debian's versions of these two are too old for the tests.
    - uses: actions/setup-go@v7
      with:
        go-version-file: tests/clients/go/go.mod
        cache-dependency-path: tests/clients/go/go.sum
    - uses: actions/setup-node@v7
      with:
        node-version-file: tests/browser/package.json
    - if: inputs.cache != ''
      uses: Swatinem/rust-cache@v2
      with:
        shared-key: ${{ inputs.cache }}
        cache-on-failure: true
        # Caches of pull requests would evict that of main, which all of them can use.
        save-if: ${{ github.ref == 'refs/heads/main' }}
    # Caches are saved in reverse order, so this one is safe before the step above cleans the target directory.
    - uses: actions/cache@v6
      with:
        path: |
          target/releases
          target/tools
        key: tools-${{ inputs.cache }}-${{ hashFiles('Makefile', 'tools/scripts/with') }}
    - shell: bash
      run: make setup
