#!/bin/sh
# image-root.sh ROOT: what the image has besides Debian and the binary. For the Dockerfile and for image.sh.
set -eu
echo 'failoverd:x:65532:65532::/var/lib/failoverd:/usr/sbin/nologin' >>"$1/etc/passwd"
echo 'failoverd:x:65532:' >>"$1/etc/group"
# For any user id; a container has only one.
install -d -m 1777 "$1/var/lib/failoverd" "$1/run/failoverd"
install -d "$1/etc/failoverd"
cat >"$1/etc/failoverd/failoverd.toml" <<END
# This watches nothing. Mount your configuration in its place.
daemon.mode = "alert-only"
metrics.listen = "0.0.0.0:9464"
END
