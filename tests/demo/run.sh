#!/usr/bin/env bash
# `make demo`: installs what the demo needs, downloads, builds and runs it. Says how long each part took.
set -euo pipefail
cd "$(dirname "$0")/../.."
export PATH="$PATH:$HOME/.cargo/bin"

phase() {
  local name="$1" begun=$SECONDS
  shift
  printf 'demo: %s\n' "$name"
  "$@"
  printf 'demo: %s: %d s\n' "$name" "$((SECONDS - begun))"
}

# Without the optional providers. A release build takes twice as long, and its failover is no faster, since that waits for
# the servers.
build() {
  MALLOC_CONF=thp:always CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false \
    cargo build --locked --no-default-features --bin failoverd
}

phase 'install servers and compilers' tests/fleet/install.sh demo
phase 'download crates' cargo fetch --locked --quiet --target "$(rustc --print host-tuple)"
phase 'build' build
phase 'run' deploy/demo.py "${CARGO_TARGET_DIR:-target}/debug/failoverd" "$@"
