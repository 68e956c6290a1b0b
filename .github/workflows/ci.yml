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
    name: ${{ matrix.command }}
    strategy:
      fail-fast: false
      matrix:
        command: >-
          ${{ (github.event_name == 'push' || github.event_name == 'pull_request')
          && fromJSON('["bash .ci/run"]')
          || fromJSON('["cargo xtask long", "cargo xtask advisories"]') }}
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
      - if: matrix.command == 'cargo xtask long'
        uses: mamba-org/setup-micromamba@v2
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - uses: actions/cache@v4
        with:
          path: ~/.cache/conclave
          key: tools-${{ matrix.command }}-${{ hashFiles('tests/tools/xtask/src/**') }}
          restore-keys: tools-${{ matrix.command }}-
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      - run: ${{ matrix.command }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: pictures-${{ strategy.job-index }}
          path: target/browser
          if-no-files-found: ignore
