#!/usr/bin/env bash
# Runs on the machine that postgresql_routine.sh boots. The clusters `east` and `west` stand for two machines.
set -eEuo pipefail
trap 'echo "failed in line $LINENO"; journalctl -u "failoverd*" -u agent-west | grep -v drift: | tail -n 60; failoverd status' ERR
cd /tmp
declare -A port=([east]=5441 [west]=5442) other=([east]=west [west]=east) agent=([east]=failoverd-agent [west]=agent-west)
bin=/usr/lib/postgresql/15/bin data=/var/lib/postgresql/15 backrest=(pgbackrest --stanza=shop --repo1-path=/var/lib/pgbackrest)

step() { echo "$SECONDS s: $*"; }
as_postgres() { setpriv --reuid=postgres --regid=postgres --init-groups "$@"; }
sql() { as_postgres psql -XAtq -p "${port[$1]}" -c "$2"; }
within() {
  local end=$((SECONDS + $1))
  until "${@:2}" >/dev/null 2>&1; do
    [ $SECONDS -lt $end ] || return 1
    sleep 0.5
  done
}
protected() { failoverd services | grep -E "^ shop +$1 +yes(, not proved)? +${other[$1]} " && guarded "$1"; }
guarded() { grep -qs 'failoverd agent' "$data/$1/standby.signal"; }
unguarded() { [ ! -e "$data/$1/standby.signal" ]; }
postmaster() { head -1 "$data/$1/postmaster.pid"; }
in_unit() { [ "$(systemctl show -P MainPID "postgresql@15-$1")" = "$(postmaster "$1")" ]; }
objects() { { failoverd readiness --now || true; } | grep "$1"; }
write() { sql "$1" "INSERT INTO orders VALUES ('$2')" && sql "$1" "SELECT pg_switch_wal()" >/dev/null; }
archived() { [ "$(sql "$1" "SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'")" = 0 ]; }
switch_to() { within 20 failoverd switchover shop --to "$1" --yes --watch && within 60 protected "$1"; }

create_cluster() {
  pg_createcluster 15 "$1" -p "${port[$1]}" -o wal_log_hints=on -o wal_keep_size=256MB -o archive_mode=on -o fsync=off \
    -o "archive_command=sleep \$(cat /srv/delay) && ${backrest[*]} --pg1-path=$data/$1 archive-push %p" -- -N >/dev/null
}

set_up() {
  rm -rf /usr/sbin/policy-rc.d /etc/postgresql/* "${data:?}"/*
  dpkg -i /run/work/old/*.deb
  echo 0 >/srv/delay
  for region in east west; do create_cluster $region; done
  systemctl start postgresql@15-east
  sql east "ALTER ROLE postgres PASSWORD 'secret'; CREATE TABLE orders (id text)"
  rm -r $data/west
  as_postgres pg_basebackup -NR -c fast -D $data/west -d postgresql://postgres:secret@127.0.0.1:5441
  systemctl start postgresql@15-west
  as_postgres "${backrest[@]}" --pg1-path=$data/east --pg1-port=5441 stanza-create
  as_postgres "${backrest[@]}" --pg1-path=$data/east --pg1-port=5441 --start-fast backup

  mkdir /etc/failoverd-agent
  (cd /etc/failoverd && failoverd certs init && failoverd certs issue dr --domain hub && chown failoverd dr.key)
  for region in east west; do
    (cd /etc/failoverd && failoverd certs issue db-$region --domain $region --host 127.0.0.1)
    echo "postgresql://postgres:secret@127.0.0.1:${port[$region]}/postgres" >/etc/failoverd/$region.url
    chown failoverd /etc/failoverd/$region.url && chmod 600 /etc/failoverd/$region.url
    install -o postgres -m 600 /etc/failoverd/{ca.pem,db-$region.*,$region.url} /etc/failoverd-agent
    sed "s/us-east-1/$region/; s/us-west-2/${other[$region]}/g; s/db-east/db-$region/; s|15/main|15/$region|
      s|postgresql/postgres\"|postgresql:${port[$region]}/postgres\"|; s/^# listen.*/listen = \"127.0.0.1:1${port[$region]}\"/" \
      /usr/share/doc/failoverd/examples/agent.toml >/etc/failoverd-agent/$region.toml
  done
  mv /etc/failoverd-agent/{east,agent}.toml
  sed s/agent.toml/west.toml/ /usr/lib/systemd/system/failoverd-agent.service >/etc/systemd/system/agent-west.service
  systemctl enable --now "${agent[@]}"
  cat >/srv/head.toml <<'END'
daemon = { name = "dr", mode = "auto", failure_domain = "hub" }
policy = { startup_grace = "2s", cool_down = "1s" }
anchors.tcp = ["127.0.0.1:9464"]
vantage_tls = { ca_file = "/etc/failoverd/ca.pem", certificate_file = "/etc/failoverd/dr.pem", key_file = "/etc/failoverd/dr.key" }
probes.self.tcp.address = "127.0.0.1:9464"
END
  cat /srv/head.toml - >/etc/failoverd/failoverd.toml <<'END'
[services.shop]
regions = ["east", "west"]
rto = "5m"
rpo = "10s"
confirm_for = "5s"
database.postgres = { url.file = "/etc/failoverd/{region}.url", agent = { east = "https://127.0.0.1:15441", west = "https://127.0.0.1:15442" } }
[plans.dump]
steps = [{ postgres.dump = { url.file = "/etc/failoverd/east.url", directory = "/srv/dumps" } }]
END
  install -d -o failoverd /srv/dumps
  printf '[Service]\nBindPaths=/srv/dumps\n' | install -D /dev/stdin /etc/systemd/system/failoverd.service.d/dumps.conf
  systemctl daemon-reload
  systemctl restart failoverd
}

rm -f /etc/dpkg/dpkg.cfg.d/*
set_up >/tmp/set-up.log 2>&1
within 60 protected east

step "a dump to another directory"
failoverd execute dump --yes --watch >/dev/null
ls /srv/dumps/postgres.latest

step "an upgrade from the last release"
switch_to west
dpkg -i /run/work/new/*.deb >/dev/null
within 60 protected west
switch_to east
within 5 in_unit west
in_unit east

step "a standby that was started by hand is named"
systemctl stop postgresql@15-west
as_postgres pg_ctlcluster --skip-systemctl-redirect 15 west start
within 20 objects 'runs outside of postgresql@15-west'
systemctl stop postgresql@15-west
as_postgres pg_ctlcluster --skip-systemctl-redirect 15 west stop || true
systemctl start postgresql@15-west
within 60 protected east

step "a switchover while an upload takes 4 s"
echo 4 >/srv/delay
write east "before the switchover"
switch_to west
within 5 in_unit east
in_unit west

step "a minor update restarts each server"
echo 0 >/srv/delay
for region in east west; do
  before=$(postmaster $region)
  systemctl restart postgresql@15-$region
  [ "$(postmaster $region)" != "$before" ]
  within 60 protected west
done
within 30 archived west

step "a shutdown of the machine would stop the agent after the server"
slice=$(systemctl show -P Slice postgresql@15-east)
[[ $(systemctl show -P After "$slice") == *failoverd-agent.service* ]]

step "a failover while the archive is far behind"
echo 600 >/srv/delay
write west "before the failover"
sql west "INSERT INTO orders VALUES ('just before it')"
within 10 grep -q "$(sql west "SELECT min(substr(name, 9, 16)) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'")" \
  $data/east.failoverd-agent
systemctl kill --signal=KILL postgresql@15-west
systemctl stop agent-west
echo 0 >/srv/delay
within 60 write east "after the failover"

step "pgBackRest recovers all of that from the first backup"
within 60 archived east
install -d -o postgres -m 700 /srv/restored
as_postgres "${backrest[@]}" --pg1-path=/srv/restored --archive-mode=off restore
as_postgres touch /srv/restored/postgresql.conf
echo 'local all all trust' >/srv/restored/pg_hba.conf
as_postgres $bin/pg_ctl start -s -D /srv/restored -l /srv/restored/log -o '-p 5443 -c hot_standby=off'
port[restored]=5443
within 60 sql restored 'SELECT 1'
[ "$(sql restored 'SELECT count(*) FROM orders')" = 4 ]
as_postgres $bin/pg_ctl stop -s -D /srv/restored

step "a replaced machine"
pg_dropcluster 15 west
rm -r $data/west.failoverd-*
create_cluster west
rm -r $data/west
systemctl start agent-west
within 90 protected east
within 5 in_unit west

step "pg_upgrade"
failoverd pause --for 1h --service shop --reason "PostgreSQL upgrade" >/dev/null
systemctl disable --now "${agent[@]}" 2>/dev/null
unguarded east
systemctl stop postgresql@15-east postgresql@15-west
as_postgres $bin/initdb -N -A peer -D $data/next >/dev/null
as_postgres $bin/pg_upgrade -b $bin -d $data/east -D $data/next -o '-c config_file=/etc/postgresql/15/east/postgresql.conf' >/dev/null
mv $data/east $data/former
mv $data/next $data/east
rm -r $data/west
systemctl start postgresql@15-east
as_postgres "${backrest[@]}" --pg1-path=$data/east --pg1-port=5441 stanza-upgrade
systemctl enable --now "${agent[@]}" 2>/dev/null
failoverd resume --service shop >/dev/null
within 90 protected east
switch_to west
switch_to east

step "the service is deleted, and declared again"
cp /etc/failoverd/failoverd.toml /srv/whole.toml
cat /srv/head.toml >/etc/failoverd/failoverd.toml
systemctl restart failoverd
within 20 unguarded east
cat /srv/whole.toml >/etc/failoverd/failoverd.toml
systemctl restart failoverd
within 60 protected east

step "leaving"
printf '[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n' >/etc/systemd/system/failoverd-etcd.service
systemctl enable --now failoverd-etcd 2>/dev/null
dpkg --purge failoverd
[ "$(systemctl is-active failoverd-etcd || true)" = inactive ]
unguarded east
systemctl restart postgresql@15-east postgresql@15-west
write east "without failoverd"
[ "$(sql west 'SELECT pg_is_in_recovery()')" = t ]
echo all is well
