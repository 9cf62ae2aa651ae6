#!/usr/bin/env bash
# image.sh BINARY FILE: the image of the Dockerfile as an OCI archive, without a container engine. As root on Debian 12, with
# mmdebstrap and umoci; the packages come from this machine's sources.
set -euo pipefail
umask 022
work="$(mktemp -d)"
trap 'rm -rf --one-file-system "$work"' EXIT
image="$work/oci:$("$1" --version | cut -d' ' -f2)"
"$(dirname "$0")/debian/bare.sh" "$work/root" ca-certificates,etcd-server,sqlite3
rm -rf "$work"/root/etc/apt/sources.list* "$work"/root/etc/{hostname,resolv.conf}
install -s "$1" "$work/root/usr/bin/failoverd"
"$(dirname "$0")/image-root.sh" "$work/root"
umoci init --layout "$work/oci"
umoci new --image "$image"
umoci insert --image "$image" "$work/root" /
umoci config --image "$image" --config.user 65532:65532 --config.entrypoint /usr/bin/failoverd --config.cmd run \
  --config.env PATH=/usr/sbin:/usr/bin --config.volume /var/lib/failoverd --config.volume /run/failoverd \
  --config.exposedports 9464/tcp
umoci gc --layout "$work/oci"
tar -C "$work/oci" -cf "$2" .
