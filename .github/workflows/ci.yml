# Checked with actionlint, but not yet run on GitHub.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  # Warnings are errors, so the compiler is pinned: this is `rust-version` of Cargo.toml.
  RUSTUP_TOOLCHAIN: 1.95.0

jobs:
  tests:
    name: ${{ matrix.job }}
    strategy:
      fail-fast: false
      matrix:
        job: >-
          ${{ (github.event_name == 'push' || github.event_name == 'pull_request')
          && fromJSON('["lints", "quick", "faults", "browser", "simulation"]')
          || fromJSON('["long", "advisories"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # The tests install Debian's packages, and need root for loop devices and network namespaces.
    container:
      image: rust:1.95.0-bookworm
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The long tier builds earlier releases.
          fetch-depth: 0
      - if: matrix.job == 'long' || matrix.job == 'faults'
        uses: mamba-org/setup-micromamba@v2
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: actions/cache@v4
        with:
          path: ~/.cache/conclave
          key: tools-${{ matrix.job }}-${{ hashFiles('tests/tools/xtask/src/**') }}
          restore-keys: tools-${{ matrix.job }}-
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      # The registry, and the compiled dependencies in target/.
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.job }}
          cache-on-failure: true
      - name: Run the checks
        env:
          JOB: ${{ matrix.job }}
        run: |
          case "$JOB" in
          lints) bash .ci/run --only fmt --only lock --only deny --only scripts --only dashboard ;;
          quick) bash .ci/run --only build --only test --only packaging ;;
          faults) bash .ci/run --only faults --only clients ;;
          browser) bash .ci/run --only browser ;;
          simulation) bash .ci/run --only simulation ;;
          *) cargo xtask "$JOB" ;;
          esac
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: pictures-${{ strategy.job-index }}
          path: target/browser
          if-no-files-found: ignore
