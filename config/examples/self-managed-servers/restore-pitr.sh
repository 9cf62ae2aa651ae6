#!/bin/sh
# Restores pgBackRest's stanza `main` into the spare server that DATABASE_URL names: restore-pitr.sh TIME|latest
# It follows "Take the whole database back" in docs/backups.md, and ends when the server accepts writes.
set -eu
host=${DATABASE_URL#*://}
host=${host##*@}
host=${host%%[:/?]*}
target=
if [ "$1" != latest ]; then
    time=$(date -u -d "$1" '+%F %T.%6N+00')
    target="--type=time --target='$time' --target-action=promote"
fi
# Until the services move here, the archive belongs to the old primary.
# shellcheck disable=SC2087 # The target is filled in here.
/usr/bin/ssh -F /etc/failoverd/ssh.conf "$host" sudo sh -eu <<REMOTE
cd /
if pg_ctlcluster 15 main status; then pg_ctlcluster 15 main stop; fi
sudo -u postgres pgbackrest --stanza=main --delta --force --archive-mode=off $target restore
pg_ctlcluster 15 main start
until [ "\$(sudo -u postgres psql -XAtc 'SELECT pg_is_in_recovery()')" = f ]; do
    pg_ctlcluster 15 main status >/dev/null
    sleep 1
done
sudo -u postgres psql -Xqc 'ALTER SYSTEM RESET recovery_target_time'
REMOTE
