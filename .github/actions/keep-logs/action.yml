name: Keep logs
description: Uploads what a failed job has left behind.

runs:
  using: composite
  steps:
    - uses: actions/upload-artifact@v7
      with:
        name: logs-${{ github.job }}-${{ strategy.job-index }}-${{ github.run_attempt }}
        # A failed test keeps its directory. A seed of the simulation repeats only with the same program.
        path: |
          /tmp/*/**/*.log
          /dev/shm/cluster-*/**/*.log
          /tmp/power-cuts-*/**/cut-*
          /dev/shm/power-cuts-*/**/cut-*
          target/nextest/*/junit.xml
          target/sim/sim
          tests/fuzz/artifacts
        if-no-files-found: ignore
        retention-days: 14
