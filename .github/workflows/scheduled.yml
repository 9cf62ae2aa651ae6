name: Scheduled

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part: [sim, cases, rustdoc, servers, faults, histories, pairs, chaos, fuzz, advisories]
    runs-on: ubuntu-latest
    timeout-minutes: 300
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          # The test of an upgrade packages the last release.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - if: matrix.part == 'faults' || matrix.part == 'servers'
        run: cargo install --locked cargo-nextest
      - run: make nightly PARTS=${{ matrix.part }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.part }}
          path: |
            target/nextest/default/junit.xml
            target/chaos
            target/fuzz/found
          if-no-files-found: ignore

  # `cargo test` without servers, and the README's two commands, as an ordinary user with the newest Rust.
  visitor:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      # The image has MySQL, whose packages conflict with MariaDB's.
      - run: sudo apt-get remove --yes '^mysql-(server|client)'
      - run: rustup update stable
      - run: cargo test
      - run: cargo clippy --all-targets
      - run: make demo
      - run: make test
