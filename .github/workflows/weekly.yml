# The searches and tests that take too long for each night.
# Untested on GitHub: this file passes actionlint.
name: Weekly

on:
  workflow_dispatch:
  schedule:
    - cron: "17 4 * * 0"

permissions:
  contents: read

jobs:
  planted-bugs:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1.100.1-bookworm
      # Tests mount small disks, attach strace, and need a parent for orphaned processes.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - run: git config --global --add safe.directory "$PWD"
      - run: .ci/install
      - run: cargo xtask planted

  fuzzers:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        include:
          - crate: rust-projects/lib/redis/resp
            seeds: fuzz/seeds
          - crate: rust-projects/storage
            seeds: tests/fixtures
          - crate: zk-projects/proof
            seeds: tests/golden
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install nightly --profile minimal
      - run: cargo +nightly install --locked cargo-fuzz
      - name: Run each target for ten minutes
        working-directory: ${{ matrix.crate }}
        env:
          SEEDS: ${{ matrix.seeds }}
        run: |
          targets=$(cargo +nightly fuzz list)
          for target in $targets; do
            mkdir -p "fuzz/corpus/$target"
            cargo +nightly fuzz run "$target" "fuzz/corpus/$target" "$SEEDS" -- -max_total_time=600
          done
      - name: Keep the input that failed
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: fuzz-${{ strategy.job-index }}
          path: ${{ matrix.crate }}/fuzz/artifacts

  zkvm:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: cargo test --locked --release
        working-directory: zk-projects/systems/zkvm
