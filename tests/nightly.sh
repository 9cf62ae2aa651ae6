#!/usr/bin/env bash
# nightly.sh [PART...]: runs these targets of the Makefile, or all that run each night. All run even if one fails.
set -euo pipefail
cd "$(dirname "$0")/.."
(($#)) || set -- sim cases rustdoc servers faults histories pairs chaos fuzz advisories
# The number of the day, so that each night plays seeds that no earlier one has played.
night=${NIGHT:-$(($(date +%s) / 86400))}

failed=()
for part in "$@"; do
  case $part in
    histories) options=(EACH=100 FROM=$((night * 100000))) ;;
    pairs) options=(SHARE=10 "FROM=$night") ;;
    chaos) options=("SEEDS=$(seq -s ' ' $((night * 12)) $((night * 12 + 11)))") ;;
    fuzz) options=(SECONDS=300) ;;
    *) options=() ;;
  esac
  tests/phase.sh "$part" "${MAKE:-make}" "$part" "${options[@]}" || failed+=("$part")
done
if ((${#failed[@]})); then
  echo "nightly: failed: ${failed[*]}" >&2
  exit 1
fi
