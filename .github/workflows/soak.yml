# Runs one round of `cargo xtask soak`, one part per job. A release requires it.
name: Soak
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  soak:
    strategy:
      fail-fast: false
      matrix:
        part:
          - builds
          - guard
          - storms
          - nodes
          - properties
          - chaos
          - upgrade
          - slips
          - kubernetes
          - s3
          - flink
          - connect
          - clickhouse
          - sql
          - suites
          - mutants
          - model
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      # The instruction count baseline depends on the compiler version.
      image: rust:1.95-bookworm
      # Several parts create namespaces and mount file systems.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build the released commits.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # One of the other Kafka implementations is written in Go.
      - uses: actions/setup-go@v5
        if: matrix.part == 'suites'
        with:
          go-version-file: compat/moving/kfake/go.mod
          cache: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      - run: cargo xtask soak --only ${{ matrix.part }}
