#!/usr/bin/env bash
# postgresql_routine.sh BINARY|PACKAGE: "Routine work" of docs/postgresql.md, on Debian's clusters under a real systemd.
# It begins with the units and scripts of the last release around the same program.
set -euo pipefail
here="$(dirname "$(realpath "$0")")" work="$(mktemp -d)"
trap 'rm -rf --one-file-system "$work"' EXIT
last_release=$(<"$here/last-release")
if ! git -C "$here" cat-file -e "$last_release^{commit}"; then
  echo "this clone lacks the last release, $last_release: run git fetch --unshallow" >&2
  exit 1
fi
mkdir "$work/new" "$work/old"
if [[ $1 == *.deb ]]; then cp "$1" "$work/new"; else COMPRESSION=none "$here/../../deploy/debian/build.sh" "$1" "$work/new"; fi
dpkg-deb --extract "$work"/new/*.deb "$work/files"
git -C "$here/../.." archive "$last_release" | tar -C "$work/old" -x
COMPRESSION=none "$work/old/deploy/debian/build.sh" "$work/files/usr/bin/failoverd" "$work/old"
cp "$here/postgresql_routine_inside.sh" "$work"
echo 'bash /run/work/postgresql_routine_inside.sh' >"$work/check.sh"
timeout --signal=KILL 560 sh "$here/../it/systemd_boot.sh" "$work" "" "" || true
cat "$work/said" >&2
grep -qx 'all is well' "$work/said"
