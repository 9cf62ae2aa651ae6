#!/usr/bin/env bash
# Puts a run of the demo into the README, from the first outage on: `make demo | tests/demo/transcript.sh`.
set -euo pipefail
cd "$(dirname "$0")/../.."

# The paths are those of a temporary folder.
transcript=$(sed -n '/^demo: .* is lost: /,/^demo: failed over in /p' | grep '^demo: ' | sed 's| /[^ ]*| …|g' |
  fold -s -w 124 | sed 's/ $//')
if ! grep -q '^demo: failed over in ' <<<"$transcript"; then
  echo 'transcript: the demo did not finish, so README.md is unchanged' >&2
  exit 1
fi
readme=$(TRANSCRIPT=$transcript awk '
  /^```$/ { is_old = 0 }
  !is_old { print }
  /^\$ make demo$/ { is_old = 1; print "…"; print ENVIRON["TRANSCRIPT"] }
' README.md)
printf '%s\n' "$readme" >README.md
