#!/bin/sh
# The job of `postgres.restore_copy`: restores a base backup into $COPY/data, makes it harmless, and becomes its server.
# The arguments are the owner's restore command. Without any, $BASE_BACKUP is copied.
set -eu
umask 077
fail() {
    echo "ERROR: $*" >&2
    exit 1
}
data=$COPY/data
mkdir "$data" "$COPY/tablespaces"

if [ $# -gt 0 ]; then
    "$@" || fail "$1 ended with $?"
else
    # Links are followed, so that the server writes nothing outside its directory.
    if [ -n "$DATA_TAR" ]; then tar -xf "$DATA_TAR" -C "$data"; else cp -RL "$BASE_BACKUP/." "$data"; fi
    if [ -n "$WAL_TAR" ]; then tar -xf "$WAL_TAR" -C "$data/pg_wal"; fi
    "$BIN/pg_verifybackup" --quiet --no-parse-wal --manifest-path "$BASE_BACKUP/backup_manifest" "$data"
fi
chmod 700 "$data"
cd "$data"
[ -s global/pg_control ] || fail "the restore command has left no data directory in {directory}"

# From a backup that is newer than the time, PostgreSQL would stop at the first commit and report success.
control() { LC_ALL=C TZ=UTC "$BIN/pg_controldata" . | sed -n "s/^$1: *//p"; }
checkpoint=$(control 'Time of latest checkpoint')
[ "$(date -u -d "$checkpoint" +%s)" -le "$TIME" ] ||
    fail "the restore command has chosen a backup of $checkpoint UTC, which is too new: it must choose one from before {time}"

# Of the backup's settings, only the way to the archive stays. The others archive, subscribe and run jobs.
fetch=$(grep -hs '^[[:space:]]*restore_command' postgresql.auto.conf | tail -n 1)
rm -f postgresql.conf postgresql.auto.conf pg_hba.conf pg_ident.conf standby.signal recovery.signal postmaster.pid
mv ../postgresql.conf ../pg_hba.conf .
touch postgresql.auto.conf pg_ident.conf recovery.signal
if ! grep -q '^restore_command' postgresql.conf; then
    [ -n "$fetch" ] || fail "the restore command has written no restore_command: set that key, or wal_archive"
    printf '%s\n' "$fetch" >>postgresql.conf
fi
# PostgreSQL wants the history file of a numbered timeline, which an archive that began later lacks.
if [ "$(control "Latest checkpoint's TimeLineID")" = "$TIMELINE" ]; then TIMELINE=current; fi
echo "recovery_target_timeline = '$TIMELINE'" >>postgresql.conf

# A link to a tablespace or to the WAL may lead to the files of the live server. So would one that the server makes from
# tablespace_map, or when it replays CREATE TABLESPACE.
own=$(realpath "$COPY")
find . -type l -exec realpath -m {} + | while read -r target; do
    case $target in "$own"/*) ;; *) fail "the backup links to $target: have the restore command map that below {tablespaces}" ;; esac
done
if [ -s tablespace_map ]; then
    while read -r oid _; do
        [ -e "pg_tblspc/$oid" ] || fail "the backup has tablespaces: have the restore command map them below {tablespaces}"
    done <tablespace_map
    rm tablespace_map
fi
chmod 500 pg_tblspc

exec "$BIN/postgres" -D "$data"
