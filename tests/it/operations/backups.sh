#!/bin/sh
# Runs under systemd on a throw-away root: follows the recipes of backups.md, and prints what came back.
set -u
cd /tmp || exit
bin=/usr/lib/postgresql/15/bin
failoverd() { /usr/bin/failoverd-under-test "$@"; }
as() {
    user=$1
    shift
    setpriv --reuid="$user" --regid="$user" --init-groups env HOME="$(getent passwd "$user" | cut -d: -f6)" "$@"
}
sql() { psql -XqAt -h 127.0.0.1 -U postgres -d shop -c "$1"; }
# Prints the block of the manual that has a line with $1.
block() {
    awk -v text="$1" '/^ *```/ { if (found) exit; lines = ""; next } { lines = lines $0 "\n" } index($0, text) { found = 1 }
        END { printf "%s", lines }' /run/work/backups.md
}
wait_for() { for _ in $(seq 150); do "$@" && return; sleep 0.2; done; false; }
is_true() { [ "$(sql "SELECT $1")" = t ]; }
says() { failoverd services shop | grep -q "$1"; }
make_standby() {
    rm -rf /tmp/standby
    as postgres $bin/pg_basebackup -R -N -c fast -h 127.0.0.1 -D /tmp/standby
    as postgres $bin/pg_ctl start -s -D /tmp/standby -l /tmp/standby.log -o '-h 127.0.0.2 -k ""'
}
# Deletes rows, and brings them back with the configuration on standard input.
try() {
    { printf '[daemon]\nname = "shop"\nmode = "approve"\n'; cat; } >/etc/failoverd/failoverd.toml
    systemctl restart failoverd
    failoverd drill shop --target backup --yes --watch || tail /var/lib/failoverd/state.db.jobs/*/copy.1/output.log
    time=$(date -u +%FT%T.%3NZ)
    sql 'SELECT pg_sleep(0.01); DELETE FROM orders WHERE id > 50'
    failoverd restore shop --to "$time" --table orders --yes
    echo "$1: $(sql 'SELECT count(*) FROM orders') orders, $(find /srv/restore -mindepth 1 -maxdepth 1 | wc -l) copies"
}

echo '127.0.0.1 db.east.shop.example
127.0.0.2 db.west.shop.example' >>/etc/hosts
printf '[global]\nstart-fast=y\n[shop]\npg1-path=/tmp/data\npg1-socket-path=/tmp\n' >/etc/pgbackrest.conf
chmod 644 /etc/pgbackrest.conf
as postgres $bin/initdb -N -A trust -D /tmp/data >/dev/null
echo "archive_mode = on
archive_command = 'pgbackrest --stanza=shop archive-push %p'
unix_socket_directories = '/tmp'
listen_addresses = '127.0.0.1'" >>/tmp/data/postgresql.conf
as postgres $bin/pg_ctl start -s -D /tmp/data -l /tmp/data.log
createdb -h 127.0.0.1 -U postgres shop
sql 'CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders SELECT generate_series(1, 100)'
make_standby

install -d -o failoverd /srv/restore
for unit in failoverd failoverd-job@; do
    mkdir -p /etc/systemd/system/$unit.service.d
    block BindPaths=/srv/restore >/etc/systemd/system/$unit.service.d/backup.conf
done
printf '[Service]\nWatchdogSec=60\n' >/etc/systemd/system/failoverd.service.d/unhurried.conf
systemctl daemon-reload

as postgres pgbackrest --stanza=shop stanza-create
as postgres pgbackrest --stanza=shop backup
sql 'SELECT pg_sleep(1)'
block /usr/bin/pgbackrest | try pgBackRest

past=$(date -u '+%F %T.%6N+00')
sql 'SELECT pg_sleep(0.01); DROP TABLE orders'
as postgres pgbackrest --stanza=shop check
failoverd pause --service shop --for 4h
for server in standby data; do as postgres $bin/pg_ctl stop -s -D /tmp/$server; done
as postgres sh -c "$(block --delta | sed "s/2026-[^\"]*/$past/")"
as postgres $bin/pg_ctl start -s -D /tmp/data -l /tmp/data.log
wait_for is_true 'NOT pg_is_in_recovery()'
sql 'ALTER SYSTEM RESET recovery_target_time'
make_standby
wait_for says 'west (ready)'
failoverd resume --service shop
wait_for says '^shop is protected' && echo "whole database: $(sql 'SELECT count(*) FROM orders') orders"

echo "[shop]
conninfo = host=127.0.0.1 user=postgres dbname=postgres
backup_method = postgres
streaming_archiver = on
slot_name = barman
create_slot = auto
immediate_checkpoint = true
path_prefix = $bin" >/etc/barman.d/shop.conf
as barman barman -q cron
wait_for is_true 'count(*) = 2 FROM pg_stat_replication'
as barman barman -q switch-wal --force --archive shop
as barman barman -q backup --wait shop
sql 'SELECT pg_sleep(1)'
block 'barman -f json' >/usr/local/bin/barman-base
chmod 755 /usr/local/bin/barman-base
ssh-keygen -A
ssh-keygen -q -t ed25519 -N '' -f /etc/failoverd/key
chown failoverd /etc/failoverd/key
install -D -m 644 /etc/failoverd/key.pub /var/lib/barman/.ssh/authorized_keys
usermod -p '*' barman
mkdir -p /run/sshd
/usr/sbin/sshd -o ListenAddress=127.0.0.1 -o UsePAM=no
ssh-keyscan 127.0.0.1 >/etc/failoverd/known_hosts 2>/dev/null
echo 'Host barman
HostName 127.0.0.1
User barman
IdentityFile /etc/failoverd/key
UserKnownHostsFile /etc/failoverd/known_hosts' >/etc/failoverd/ssh.conf
{ block /usr/bin/pgbackrest | sed '/^restore = /,+1d'; block 'barman get-wal'; } | try Barman

# The example's runbook fills a spare server, which is Debian's cluster `main`.
as barman barman -q receive-wal --stop shop
as postgres pgbackrest --stanza=shop check
sed -i "s|^pg1-path.*|pg1-path=/var/lib/postgresql/15/main|" /etc/pgbackrest.conf
sed -i 's/^User barman/User root/; s/^Host barman/Host spare/' /etc/failoverd/ssh.conf
install -D -m 600 /etc/failoverd/key.pub /root/.ssh/authorized_keys
as postgres $bin/pg_ctl stop -s -D /tmp/data
sed 's/stanza=main/stanza=shop/' /run/work/restore-pitr.sh >/tmp/restore-pitr.sh
for to in "$past" latest; do
    DATABASE_URL=postgresql://postgres@spare/shop sh /tmp/restore-pitr.sh "$to" &&
        echo "runbook, $to: $(as postgres psql -XAtd shop -c 'SELECT count(*) FROM orders') orders"
done
