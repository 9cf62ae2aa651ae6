#!/usr/bin/env bash
# fails_over.sh BINARY: it does its main job.
set -euo pipefail
work="$(mktemp -d)"
trap 'kill $(jobs -p); wait; rm -r "$work"' EXIT
sed "s|/var/lib/failoverd|$work|" "$(dirname "$0")/failover.toml" >"$work/f.toml"
export FAILOVERD_CONFIG="$work/f.toml" FAILOVERD__DAEMON__STATE="sqlite:$work/state.db" FAILOVERD__DAEMON__SOCKET="$work/s"
export FAILOVERD__METRICS__LISTEN=127.0.0.1:${PORT:-19464} AWS_EC2_METADATA_DISABLED=true AWS_ENDPOINT_URL=http://127.0.0.1:9
"$1" run &>"$work/log" &
for _ in $(seq 150); do
  if [[ $("$1" runs 2>&1) == *DONE* ]] && compgen -G "$work/moved.*" >/dev/null; then exit 0; fi
  sleep 0.2
done
cat "$work/log" >&2
exit 1
