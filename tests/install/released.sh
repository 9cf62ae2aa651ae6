#!/usr/bin/env bash
# released.sh FOLDER: the files of a release, each used as a user would.
set -euo pipefail
here="$(dirname "$(realpath "$0")")" work="$(mktemp -d)"
trap 'rm -rf --one-file-system "$work"' EXIT
cd "$1"
sha256sum --check SHA256SUMS
tar -C "$work" -xzf ./*.tar.gz
"$here/fails_over.sh" "$work"/failoverd-*/failoverd
echo "the archive works"

# Raise it only together with the figure in docs/benchmarks.md.
budget_mb=92
size_mb=$(($(stat -L -c %s "$work"/failoverd-*/failoverd) / 1000000))
[ "$size_mb" -le "$budget_mb" ] || { echo "the binary has $size_mb MB, over its budget of $budget_mb MB" >&2; exit 1; }
echo "the binary has $size_mb MB of its budget of $budget_mb MB"

"$here/../../deploy/debian/bare.sh" "$work/debian" systemd,ca-certificates
ROOT="$work/debian" "$here/debian.sh" ./*_"$(dpkg --print-architecture)".deb 2>"$work/log" || { cat "$work/log" >&2; exit 1; }
echo "the package works on a bare Debian"
"$here/postgresql_routine.sh" ./*_"$(dpkg --print-architecture)".deb 2>"$work/log" || { cat "$work/log" >&2; exit 1; }
echo "the package leaves PostgreSQL an ordinary server"

mkdir "$work/oci"
tar -C "$work/oci" -xf ./*.oci.tar
umoci unpack --image "$work/oci:$(umoci ls --layout "$work/oci")" "$work/image"
for user in 65532:65532 1234567:1234567; do
  volumes=()
  for volume in /var/lib/failoverd /run/failoverd; do
    cp -a "$work/image/rootfs$volume" "$work/$user${volume//\//-}"
    volumes+=(--bind "$work/$user${volume//\//-}" "$volume")
  done
  timeout 60 bwrap --unshare-net --unshare-pid --die-with-parent --ro-bind "$work/image/rootfs" / --proc /proc --dev /dev "${volumes[@]}" \
    setpriv --reuid "${user%:*}" --regid "${user#*:}" --clear-groups --reset-env bash -ec '
      failoverd run &
      until failoverd status 2>&1 | grep "NOTHING IS WATCHED"; do kill -0 $!; sleep 0.2; done
      exec 3<>/dev/tcp/127.0.0.1/9464; printf "GET /readyz HTTP/1.0\r\n\r\n" >&3; grep " 200 " <&3'
done
echo "the image works with a read-only root, as any user"
