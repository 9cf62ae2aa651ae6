#!/usr/bin/env bash
# Breaks what decides and what keeps, one expression at a time, and sees whether a test of it or a seed of the
# simulator notices. `run.sh [FILE...]`: of these files (default: all that `files` names).
# Survivors that are excused stand in `excused.toml`, each with its reason; any other one fails.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../.." && pwd)
version=27.1.0
tool="${XDG_CACHE_HOME:-$HOME/.cache}/failoverd/cargo-mutants-$version"
[[ -x $tool/bin/cargo-mutants ]] || cargo install cargo-mutants --version "$version" --locked --root "$tool"

# Of the sources, copies: they are changed.
packages=$(mktemp -d)
trap 'rm -rf "$packages"' EXIT
output="$root/target/mutants"
mkdir -p "$output"
export RUSTFLAGS=--cap-lints=allow INSTA_UPDATE=no SIM_SEEDS="${SIM_SEEDS:-100}"

# What the packages share, from the manifest of the workspace. All mutants are compiled at once, and then each runs all
# the tests.
workspace() {
  sed '/^\[package\]/,$d; /^members = /d; /^default-members = /d; /^providers = /d' "$root/Cargo.toml"
  printf '[profile.dev]\nopt-level = 1\ndebug = false\nincremental = true\n'
}

# What decides, as it is.
kernel() {
  cp -r "$root/src/kernel/." "$root/Cargo.lock" .
  workspace >>Cargo.toml
}

# The store of one daemon, and what it imports.
journal() {
  mkdir -p src tests/disk
  cp -r "$root/src/kernel" "$root/Cargo.lock" .
  cp -r "$root/src/store" "$root/src/sync.rs" "$root"/src/providers/sdk/{hex,traits/authority,traits/journal}.rs src/
  rm -r src/store/etcd
  sed -i '/^pub mod etcd;$/d' src/store/mod.rs
  # It stands in for the providers too, whose dependencies take minutes to build.
  cat >src/lib.rs <<'RUST'
extern crate self as providers;
mod authority;
pub mod hex;
mod journal;
mod sync;
pub mod store;
pub mod sdk {
    pub use crate::hex;
    pub mod traits {
        pub use crate::{authority::*, journal::*};
    }
}
RUST
  sed 's/^use providers::/use failoverd::/' "$root/tests/it/state.rs" >tests/disk/state.rs
  printf 'mod state;\n' >tests/disk/main.rs
  { cat "$here/journal.toml"; workspace; } >Cargo.toml
}

# What tests the tests themselves says nothing of a mutant, and takes longer than all the others.
skipped=()
for test in each_mutation_is_detected each_sabotage_is_detected same_seed_gives_same_trace \
  engine_restored_from_checkpoint_gives_same_trace; do
  skipped+=(--skip "$test")
done
# This one runs the daemon's binary, which the store's package does not build.
skipped+=(--skip read_only_disk_is_reported)
export CARGO_BIN_EXE_failoverd=/nonexistent

# play PACKAGE TARGETS FILE...: breaks these files in a package that one of the functions above makes.
play() {
  local package="$1" targets="$2" file target status=0 names=() tests=()
  shift 2
  for file in "$@"; do names+=(--file "$file"); done
  for target in ${targets//,/ }; do [[ $target == lib ]] && tests+=(--lib) || tests+=(--test "$target"); done
  mkdir "$packages/$package"
  cd "$packages/$package"
  "$package"
  export CARGO_TARGET_DIR="$root/target/mutants-$package" MUTANTS_BUILD="$root/target/mutants-one/$package"
  export MUTANTS_TARGETS="$targets" MUTANTS_TEST_ARGUMENTS="${skipped[*]}"
  local mutants=("$tool/bin/cargo-mutants" mutants --config "$here/excused.toml" "${names[@]}")
  "${mutants[@]}" --list --json >"$output/$package.json"
  "$here/cargo.py" prepare "$output/$package.json"
  mkdir -p "$output/$package"
  CARGO="$here/cargo.py" "${mutants[@]}" --in-place --output "$output/$package" --timeout 40 --build-timeout 600 \
    --no-shuffle --colors never -- "${tests[@]}" -- "${skipped[@]}" || status=$?
  # 3: some hang, and none is missed (which would be 2). A test that does not end is noticed.
  [[ $status -eq 3 ]] || return "$status"
}

cd "$root"
files=("$@")
# Not quoted: they are patterns.
((${#files[@]})) || files=($(grep -v '^#' "$here/files"))
in_kernel=() in_state=()
for file in "${files[@]}"; do
  [[ -f $file ]] || { echo "mutants: there is no $file" >&2; exit 1; }
  case "$file" in
    src/kernel/*) in_kernel+=("${file#src/kernel/}") ;;
    src/store/*) in_state+=("$file") ;;
    *) echo "mutants: $file lies in neither src/kernel nor src/store" >&2; exit 1 ;;
  esac
done
# Not `play … || …`: bash would go on after an error within it.
failed=0
set +e
if ((${#in_kernel[@]})); then
  (set -e; play kernel lib,engine,sim "${in_kernel[@]}")
  failed=$?
fi
if ((${#in_state[@]})); then
  (set -e; play journal lib,disk "${in_state[@]}")
  failed=$((failed ? failed : $?))
fi
exit "$failed"
