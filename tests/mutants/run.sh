#!/usr/bin/env bash
# Breaks what decides and what keeps the journal, one expression at a time, and fails if no test notices.
#   run.sh           the lines that differ from the commit $BASE (default: origin/main)
#   run.sh FILE...   all of these files
# It edits the files in place, so that the build is reused, and restores them. `excused.toml` lists what may survive.
set -euo pipefail
cd "$(dirname "$0")/../.."

version=27.1.0
tool="${XDG_CACHE_HOME:-$HOME/.cache}/failoverd/cargo-mutants-$version"
[[ -x $tool/bin/cargo-mutants ]] || cargo install cargo-mutants --version "$version" --locked --debug --root "$tool"

for file in "$@"; do
  if [[ ! -e $file || ! $file =~ ^src/(kernel|model|store)/ ]]; then
    echo "mutants: $file is not in src/kernel, src/model or src/store" >&2
    exit 1
  fi
done
output=target/mutants
mkdir -p "$output"
if (($#)); then
  # Against the empty tree, every line is new.
  git diff "$(git hash-object -t tree /dev/null)" -- "$@"
else
  git diff "${BASE:-origin/main}" -- src/kernel src/model src/store
fi >"$output/lines.diff"

export INSTA_UPDATE=no
failed=0

# mutate PACKAGE ARGUMENT...: the arguments go to cargo-mutants.
mutate() {
  local package=$1 status=0
  shift
  "$tool/bin/cargo-mutants" mutants --config tests/mutants/excused.toml --in-diff "$output/lines.diff" --in-place \
    --output "$output/$package" --package "$package" "$@" || status=$?
  # 3: none is missed, and some hang, which a test notices.
  ((status == 0 || status == 3)) || failed=$status
}

# The histories of declared services are tests of the main crate.
mutate failoverd-kernel,failoverd-model --test-package failoverd-kernel,failoverd-model,failoverd --cargo-arg={--lib,--test=engine,--test=sim} \
  -- -- --skip={tests::random::,cases::every_command::,cases::formats::,every_example_has_tests}
mutate failoverd --cargo-arg={--lib,--test=it} \
  -- -- store:: state:: --skip faults::
exit "$failed"
