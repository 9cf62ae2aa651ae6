#!/usr/bin/env bash
# build.sh BINARY FOLDER: the Debian package, into FOLDER.
set -euo pipefail
umask 022
here="$(dirname "$(realpath "$0")")" work="$(mktemp -d)"
trap 'rm -r "$work"' EXIT
root="$work/debian/failoverd"
"$here/../stage.sh" "$1" "$root/usr"
install -D -t "$root/DEBIAN" "$here"/{postinst,prerm,postrm}
touch "$work/debian/control"
libraries="$(cd "$work" && dpkg-shlibdeps -O "$root/usr/bin/failoverd")"
cat >"$root/DEBIAN/control" <<END
Package: failoverd
Version: $("$1" --version | cut -d' ' -f2)
Architecture: $(dpkg --print-architecture)
Maintainer: The failoverd project
Installed-Size: $(du -sk "$root/usr" | cut -f1)
Depends: ${libraries#*=}, ca-certificates, systemd
Section: admin
Priority: optional
Description: disaster-recovery failover daemon
 Watches a primary region, decides by quorum and by recovery objectives,
 and carries out the disaster-recovery plan.
END
(cd "$root" && find usr -type f -exec md5sum {} + | sort -k2 >DEBIAN/md5sums)
dpkg-deb --root-owner-group -Z"${COMPRESSION:-xz}" --build "$root" "$2"
