#!/usr/bin/env bash
# Stands in for rustdoc below `cargo test`: writes the documentation, where a wrong link fails, before it runs the
# examples in it. It takes what is built already; `cargo doc` would check every dependency first, which takes minutes.
set -euo pipefail
if [[ " $* " == *" --test "* ]]; then
  root=$(cd "$(dirname "$0")/.." && pwd)
  target=${CARGO_TARGET_DIR:-target}
  [[ $target == /* ]] || target=$root/$target
  given=("$@") document=(-o "$target/doc" "--${WARNINGS:-warn}=warnings")
  for ((place = 0; place < $#; place++)); do
    case ${given[place]} in
      --test) ;;
      --test-run-directory) place=$((place + 1)) ;;
      *) document+=("${given[place]}") ;;
    esac
  done
  rustdoc "${document[@]}"
fi
exec rustdoc "$@"
