name: Scheduled

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: faults
            run: make faults
          # Each run plays twelve histories that no earlier one has played.
          - name: chaos
            run: make chaos SEEDS="$(seq -s ' ' $((GITHUB_RUN_NUMBER * 12)) $((GITHUB_RUN_NUMBER * 12 + 11)))"
          - name: histories
            run: make histories EACH=200 FROM=$((GITHUB_RUN_NUMBER * 100000))
          - name: fuzz
            run: make fuzz SECONDS=300
          - name: advisories
            run: FAILOVERD_REQUIRE_ADVISORIES=1 tests/deny.sh
    runs-on: ubuntu-latest
    timeout-minutes: 300
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - if: matrix.name == 'faults'
        run: cargo install --locked cargo-nextest
      - run: ${{ matrix.run }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.name }}
          path: |
            target/nextest/default/junit.xml
            target/chaos
            target/fuzz/found
          if-no-files-found: ignore

  # The README's two commands, as an ordinary user with the newest Rust.
  visitor:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      # The image has MySQL, whose packages conflict with MariaDB's.
      - run: sudo apt-get remove --yes '^mysql-(server|client)'
      - run: rustup update stable
      - run: make demo
      - run: make test
