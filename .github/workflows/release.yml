# Builds a draft release from a tag. The logic is in xtask/src/package/release.rs.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-24.04
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: cargo xtask release --tag "$GITHUB_REF_NAME" check
  test:
    needs: check
    uses: ./.github/workflows/ci.yml
  soak:
    needs: check
    uses: ./.github/workflows/soak.yml
  build:
    needs: check
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    container:
      image: rust:1.95-bookworm
      # Buildah mounts the image's root directory.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v4
      - run: cargo xtask release --tag "$GITHUB_REF_NAME" build
      - name: Test the static binary with real clients
        run: ZOOLOG_BIN="$PWD/target/dist/zoolog" cargo xtask compat integration
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: target/release-files
          if-no-files-found: error
  macos:
    needs: check
    runs-on: macos-15
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
      - run: rustup default 1.95
      - run: cargo build --profile dist --locked --package zoolog --bin zoolog
      - name: Test the binary with its own client
        run: |
          PATH="$PWD/target/dist:$PATH"
          cd "$RUNNER_TEMP"
          zoolog serve &
          zoolog status --wait
          zoolog write orders apples
          test "$(zoolog read orders --group billing --count 1)" = apples
          zoolog ls /brokers/topics | grep -x orders
          kill "$!"
          wait "$!"
      - run: cp target/dist/zoolog "target/zoolog-${GITHUB_REF_NAME#v}-aarch64-macos"
      - uses: actions/upload-artifact@v4
        with:
          name: macos
          path: target/zoolog-*-macos
          if-no-files-found: error
  publish:
    needs: [test, soak, build, macos]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          path: target/release-files
          merge-multiple: true
      - run: rustup default 1.95
      - run: cargo xtask release --tag "$GITHUB_REF_NAME" publish
        env:
          GH_TOKEN: ${{ github.token }}
