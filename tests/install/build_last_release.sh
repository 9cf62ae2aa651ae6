#!/usr/bin/env bash
# build_last_release.sh FILE: builds the binary of the last release from its commit.
set -euo pipefail
cd "$(dirname "$0")/../.."
built="$(realpath -m "${CARGO_TARGET_DIR:-target}")" file="$(realpath -m "$1")"
mkdir -p "$built"
work="$(mktemp -d -p "$built")"
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/source" "$work/target/debug"
git archive "$(<tests/install/last-release)" | tar -C "$work/source" -x
# It links the dependencies that the tests have built. Cargo would take our own crates for those of the release.
if [ -d "$built/debug/build" ]; then cp -al "$built/debug/build" "$work/target/debug/"; fi
rm -rf "$work"/target/debug/build/failoverd*
cd "$work/source"
# A build for a test has the same features of those dependencies, and includes the binary.
RUSTC_WORKSPACE_WRAPPER='' CARGO_TARGET_DIR="$work/target" \
  cargo test --locked --no-run --no-default-features --features all-providers --test architecture
install -D "$work/target/debug/failoverd" "$file"
