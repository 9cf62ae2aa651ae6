#!/usr/bin/env bash
# upgrade.sh BINARY postgresql|mariadb: the last release makes a first standby by its own guide and test, and the
# package of BINARY replaces it under writes. FAILOVERD_LAST_RELEASE is the binary of that release.
set -euo pipefail
root="$(realpath "$(dirname "$0")/../..")" work="$(mktemp -d)"
trap 'rm -rf --one-file-system "$work"' EXIT
old="$work/old"
mkdir "$old" "$work/new"
git -C "$root" archive "$(<"$root/tests/install/last-release")" | tar -C "$old" -x
export COMPRESSION=none
"$old/deploy/debian/build.sh" "$FAILOVERD_LAST_RELEASE" "$work"
"$root/deploy/debian/build.sh" "$1" "$work/new"
cp "$old"/docs/*.md "$root/tests/install/upgrade_inside.sh" "$work"
# Its test first writes once the service is protected. The rest of it then runs against the new version.
sed '0,/^write east$/s||source /run/work/upgrade_inside.sh\n&|' "$old/tests/install/first_standby_inside.sh" >"$work/play.sh"
echo "bash /run/work/play.sh $2" >"$work/check.sh"
timeout --signal=KILL 660 sh "$root/tests/it/systemd_boot.sh" "$work" "" "" || true
cat "$work/said" >&2
grep -qx 'the upgrade went unnoticed' "$work/said"
grep -qx 'all is well' "$work/said"
