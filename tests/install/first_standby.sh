#!/usr/bin/env bash
# first_standby.sh BINARY postgresql|mariadb: docs/own-servers.md, with the Debian package under a real systemd.
set -euo pipefail
here="$(dirname "$(realpath "$0")")" work="$(mktemp -d)"
trap 'rm -rf --one-file-system "$work"' EXIT
COMPRESSION=none "$here/../../deploy/debian/build.sh" "$1" "$work"
cp "$here/first_standby_inside.sh" "$here/../../docs/own-servers.md" "$work"
echo "bash /run/work/first_standby_inside.sh $2" >"$work/check.sh"
timeout --signal=KILL 540 sh "$here/../it/systemd_boot.sh" "$work" "" "" || true
cat "$work/said" >&2
grep -qx 'all is well' "$work/said"
