#!/usr/bin/env bash
# Runs the parts of `make test-long` side by side. What does not depend on time gets the CPU time that the tests on
# servers leave, and the simulator what is left then. All parts run even if one fails.
set -euo pipefail
cd "$(dirname "$0")/.."
make=${MAKE:-make} logs=$(mktemp -d) failed=0
# The daemon refuses files that a group may write.
umask 022

# Job control gives each background part a process group, so that it can be ended with all its children.
set -m
nice -n 10 "$make" test-offline >"$logs/offline" 2>&1 &
offline=$!
nice -n 19 "$make" test-simulator >"$logs/simulator" 2>&1 &
simulator=$!
set +m
trap 'kill -- "-$offline" "-$simulator" 2>/dev/null || true; rm -r "$logs"' EXIT

"$make" test-on-servers || failed=$?
wait "$offline" || failed=$?
cat "$logs/offline"
"$make" test-demo || failed=$?
wait "$simulator" || failed=$?
cat "$logs/simulator"
exit "$failed"
