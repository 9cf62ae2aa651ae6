#!/bin/bash
# Installs the agents with the commands of docs/reference/postgresql-by-hand.md, on two clusters that pg_createcluster has made, and moves
# the service there and back: by switchover, by failover with a rewind, and by failover with a copy.
#
# The servers have TLS with verify-full, included settings, a WAL disk, a tablespace, slots, a subscriber, an archive,
# synchronous replication and PgBouncer. Each machine is a mount namespace with a loopback address of its own.
#
# Usage, as root: [PG_BIN=DIRECTORY] [KEEP=1] tests/install/postgresql.sh BINARY
set -euo pipefail
repository=$(realpath "$(dirname "$0")/../..")
if [[ -z ${WORK:-} ]]; then
  WORK=$(mktemp -d)
  trap '[[ -n ${KEEP:-} ]] || rm -rf "$WORK"' EXIT
  WORK=$WORK unshare --net --mount --pid --fork --mount-proc --kill-child "$0" "$(realpath "$1")"
  exit
fi

source_bin=${PG_BIN:-/usr/lib/postgresql/15/bin}
version=$("$source_bin/postgres" -V | grep -oE '[0-9]+' | head -1)
bin=/usr/lib/postgresql/$version/bin data=/var/lib/postgresql/$version/main config=/etc/postgresql/$version/main
declare -A region=([east]=us-east-1 [west]=us-west-2) address=([east]=127.0.0.2 [west]=127.0.0.3)
declare -A other=([east]=west [west]=east) machine agent
export PATH=$WORK/bin:$PATH:/usr/sbin LC_ALL=C.UTF-8 PGCONNECT_TIMEOUT=3 AWS_EC2_METADATA_DISABLED=true
unset HTTP_PROXY http_proxy ALL_PROXY all_proxy

fail() {
  tail -n 10 last.log agent-*.log >&2 || true
  for side in "${!machine[@]}"; do on "$side" grep -v postgres@ "$data/failoverd-start.log" | tail -n 15 >&2 || true; done
  echo "FAILED in $WORK: $*" >&2
  exit 1
}
eventually() {
  local deadline=$((SECONDS + 90))
  until "$@" >last.log 2>&1; do
    ((SECONDS < deadline)) || fail "$*"
    sleep 0.5
  done
}
on() { nsenter --mount --target "${machine[$1]}" --wdns="$WORK" "${@:2}"; }
as_postgres() { on "$1" sudo -u postgres "${@:2}"; }
sql() { as_postgres "$1" timeout 20 "$bin/psql" -XAtq -h /run/postgresql -p "${3:-5432}" -c "$2"; }
is() { [[ $(sql "$1" "$2" "${4:-}") == "$3" ]]; }
host() { echo "db.${region[$1]}.shop.example"; }
url() { echo "postgresql://postgres:secret@$(host "$1")/postgres?sslmode=verify-full&sslrootcert=$WORK/roots.crt"; }
cluster() { on "$1" pg_ctlcluster --skip-systemctl-redirect "$version" main "${@:2}"; }
cli() { failoverd "$@" -c "$WORK/failoverd.toml"; }
# Prints the Nth block of shell commands in the guide.
guide() { awk -v n="$1" '/```/ { inside = /```sh/ && ++count == n; next } inside' "$repository/docs/reference/postgresql-by-hand.md"; }
own_files() { on "$1" sh -c "cd $data; cat server.key local.d/*; readlink server.crt pg_wal pg_tblspc/*"; }
write() { timeout 10 psql -Xq "postgresql://postgres:secret@$(host "$1"):6432" -c "BEGIN READ WRITE; INSERT INTO orders VALUES ($2); COMMIT"; }
is_protected() { cli services --json | tee services.log | grep -Eq '"protected": ?true'; }

start_agent() {
  nsenter --mount --target "${machine[$1]}" sudo -u postgres failoverd agent >>"agent-$1.log" 2>&1 &
  agent[$1]=$!
}
lose() {
  kill "${agent[$1]}"
  cluster "$1" stop -m immediate
}

# Waits until the service runs in $1, and checks that the other machine has kept what is its own.
check_roles() {
  local standby=${other[$1]}
  eventually is "$1" "SELECT count(*) FROM pg_stat_replication JOIN pg_replication_slots ON pid = active_pid WHERE sync_state = 'sync'" 1
  eventually is_protected
  eventually write "$1" 0
  eventually is "$standby" 'SELECT count(*) FROM orders' "$(sql "$1" 'SELECT count(*) FROM orders')"
  own_files "$standby" | diff - "$standby.own" || fail "$standby has lost files of its own"
  eventually on "$standby" sh -c '! ls -d /srv/*/failoverd-*'
  is "$standby" "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'backup'" 1 || fail "$standby has lost its slot"
  eventually test -e "archive/$(sql "$1" 'SELECT pg_walfile_name(pg_switch_wal())')"
  echo "$SECONDS s: protected in $1 $2"
}

cd "$WORK"
chmod 755 .
mkdir bin
install -d -o postgres archive
touch bin/failoverd
mount --bind "$1" bin/failoverd
# There is no service manager here: `start_agent` runs the unit's command.
ln -s /bin/true bin/systemctl
cat >bin/sudo <<'END'
#!/bin/sh
shift 2
HOME=/var/lib/postgresql exec setpriv --reuid postgres --regid postgres --init-groups "$@"
END
chmod 755 bin/sudo
if [[ $source_bin != "$bin" ]]; then
  mount -t tmpfs none /usr/lib/postgresql
  ln -s "$(dirname "$source_bin")" "$(dirname "$bin")"
fi
ip link set lo up
printf '127.0.0.1 localhost\n%s %s\n' "${address[east]}" "$(host east)" "${address[west]}" "$(host west)" >hosts
mount --bind hosts /etc/hosts
guide 1 | bash -e >certificates.log
install -m 644 ca.pem roots.crt

for side in east west; do
  mkdir "etc-$side"
  cp -a /etc/{passwd,group,hosts,nsswitch.conf,ld.so.cache,alternatives,postgresql-common} "etc-$side"
  unshare --mount sh -c "touch $side.up; exec sleep infinity" &
  machine[$side]=$!
  eventually test -e "$side.up"
  on $side bash -e >>setup.log <<END
mount --bind etc-$side /etc
for disk in /run /srv /run/postgresql /var/lib/postgresql /var/log/postgresql /srv/wal /srv/fast-$side; do
  mkdir -p \$disk
  mount -t tmpfs -o uid=$(id -u postgres),gid=$(id -g postgres),mode=755 none \$disk
done
pg_createcluster $version main --port 5432 -- --no-sync --waldir /srv/wal
printf 'hostssl %s all 127.0.0.0/8 md5\n' all replication >>$config/pg_hba.conf
END
  if [[ $side == west ]]; then
    on west sh -c "rm -r $data /srv/wal/*"
    as_postgres west "$bin/pg_basebackup" -D "$data" -R -c fast -C -S west --waldir /srv/wal \
      -T /srv/fast-east=/srv/fast-west -d "$(url east)&application_name=west" 2>>setup.log
  fi
  on $side install -o postgres -m 400 "db-$side.key" "$data/server.key"
  on $side install -m 644 "db-$side.pem" /srv/server.crt
  as_postgres $side sh -c "ln -s /srv/server.crt $data; mkdir -p $data/local.d; cat >$data/local.d/machine.conf" <<<"listen_addresses = '${address[$side]}'"
  cat >"etc-$side/postgresql/$version/main/conf.d/shop.conf" <<END
include_dir '$data/local.d'
ssl = on
ssl_cert_file = 'server.crt'
ssl_key_file = 'server.key'
shared_buffers = '16MB'
wal_level = logical
wal_log_hints = on
wal_keep_size = '64MB'
max_slot_wal_keep_size = '64MB'
hot_standby_feedback = on
archive_mode = on
archive_command = 'gzip -1 <%p >$WORK/archive/%f'
$( ((version < 17)) || echo 'sync_replication_slots = on')
END
  cluster $side start
  if [[ $side == east ]]; then
    sql east "CREATE TABLESPACE fast LOCATION '/srv/fast-east'"
    sql east "ALTER ROLE postgres PASSWORD 'secret'; CREATE TABLE orders (id int) TABLESPACE fast; CREATE PUBLICATION orders FOR TABLE orders"
  fi
  sql $side "SELECT pg_create_physical_replication_slot('backup')" >>setup.log
  own_files $side >"$side.own"

  echo '"postgres" "secret"' >users
  printf '%s\n' '[databases]' 'postgres = host=/run/postgresql' '[pgbouncer]' "listen_addr = ${address[$side]}" 'unix_socket_dir =' \
    "auth_file = $WORK/users" 'pool_mode = transaction' 'server_login_retry = 1' >"$side.ini"
  as_postgres $side pgbouncer -q "$side.ini" &

  as_this_side=(-e "s/db-east/db-$side/g; s/us-west-2/PEER/g; s/us-east-1/${region[$side]}/g; s/PEER/${region[${other[$side]}]}/g")
  sed "${as_this_side[@]}" -e "s,/15/,/$version/,; s/^# listen.*/listen = '${address[$side]}:7947'/; s/^# \(asynchronous_after\).*/\1 = '20s'/" \
    "$repository/systemd/agent.toml" >agent.toml
  url "${other[$side]}" | install -m 600 /dev/stdin "${region[${other[$side]}]}.url"
  guide 2 | sed "${as_this_side[@]}" | on $side bash -e >>setup.log
  start_agent $side
done
sed -i 's,^data_directory.*,data_directory = "/srv/none",' agent.toml
! as_postgres west failoverd agent --check --config agent.toml 2>>setup.log || fail "--check accepts a missing directory"

on east pg_createcluster "$version" warehouse --port 5440 -- --no-sync >>setup.log
on east pg_ctlcluster --skip-systemctl-redirect "$version" warehouse start
sql east 'CREATE TABLE orders (id int)' 5440
sql east "CREATE SUBSCRIPTION warehouse CONNECTION '$(url east)' PUBLICATION orders" 5440 2>>setup.log
((version < 17)) || sql east "SELECT pg_create_logical_replication_slot('kept', 'pgoutput', failover => true)" >>setup.log
sql east "ALTER SYSTEM SET synchronous_standby_names = 'FIRST 1 (west)'"
cluster east reload

python3 - >>notices.txt 2>/dev/null <<'END' &
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()

    def do_POST(self):
        print(self.path, self.rfile.read(int(self.headers["content-length"])).decode(), flush=True)
        self.do_GET()

ThreadingHTTPServer(("", 8080), Handler).serve_forever()
END
mkdir -m 700 state
cat >failoverd.toml <<END
daemon = { name = "dr", mode = "alert-only", failure_domain = "eu-central-1", state = "sqlite:$WORK/state/db", socket = "$WORK/socket" }
policy = { startup_grace = "2s", cool_down = "1s", failover_limit = 20, flap_damping = { enabled = false } }
defaults.probe.interval = "600ms"
readiness.places = { "127.0.0.1" = "anywhere" }
vantage_tls = { ca_file = "$WORK/ca.pem", certificate_file = "$WORK/dr.pem", key_file = "$WORK/dr.key" }
anchors.tcp = ["127.0.0.1:8080"]
notify.pager.webhook.url = "http://127.0.0.1:8080/pager"
notify.chat = { from = "info", webhook.url = "http://127.0.0.1:8080/chat" }
[services.shop]
regions = ["us-east-1", "us-west-2"]
rto = "5m"
rpo = "0s"
confirm_for = "4s"
health = "http://db.{region}.shop.example:8080/"
database.postgres = { url = { file = "$WORK/{region}.url" }, agent = "https://db.{region}.shop.example:7947" }
END
cli run 2>daemon.log &
eventually on east grep -q AlertOnly "$data.failoverd-agent"
sql east 'CREATE UNLOGGED TABLE carts AS SELECT 1 AS id'
cluster east restart
is east 'SELECT count(*) FROM carts' 1 || fail "mode alert-only has changed the restart"
sed -i 's/alert-only/auto/' failoverd.toml
cli reload >>setup.log
check_roles east "at the start"
eventually is east 'SELECT count(*) > 0 FROM orders' t 5440
cli readiness --now >readiness.log 2>&1 || true
grep -q warehouse readiness.log || fail "readiness does not name the subscriber's slot"
script -qc "failoverd switchover shop -c failoverd.toml" /dev/null <<<n >prompt.log
grep -q warehouse prompt.log || fail "the prompt does not name the subscriber's slot"

# Consumes the slot that PostgreSQL 17 can keep, and checks that the standby has it.
has_synchronized_slot() {
  ((version >= 17)) || return 0
  sql "$1" "SELECT pg_log_standby_snapshot(), pg_replication_slot_advance('kept', pg_current_wal_lsn())"
  is "${other[$1]}" "SELECT synced AND NOT temporary FROM pg_replication_slots WHERE slot_name = 'kept'" t
}
for side in west east; do
  eventually has_synchronized_slot "${other[$side]}"
  cli switchover shop --to "${region[$side]}" --yes --watch >switchover.log 2>&1 || fail "the switchover to $side"
  check_roles $side "after a switchover"
done
grep -q rewound agent-east.log || fail "east was not rewound"
eventually grep -q 'Lost replication slots: warehouse' notices.txt

# The switchover has lost the first slot, so the failover needs one of its own.
sql east "SELECT pg_create_logical_replication_slot('search', 'pgoutput')" >/dev/null
for method in rewound 'new copy'; do
  for side in east west; do
    survivor=${other[$side]}
    [[ $method != rewound ]] || eventually has_synchronized_slot $side
    lose $side
    eventually write "$survivor" 1
    # On a slow machine, the restart above has had an incident too.
    : "${first_outage:=$(cli incidents | grep -o 'INC-[0-9-]*' | sort | tail -n 1)}"
    # A write that only the lost server has.
    as_postgres $side sh -c "rm $data/standby.signal; $bin/postgres --single -D $config postgres" >>setup.log 2>&1 <<<'SET synchronous_commit = local; INSERT INTO orders VALUES (-1)'
    if [[ $method != rewound ]]; then
      for _ in {1..7}; do sql "$survivor" 'INSERT INTO orders VALUES (2); SELECT pg_switch_wal(); CHECKPOINT' >/dev/null; done
      eventually is "$survivor" "SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'" 0
      sql "$survivor" CHECKPOINT
    fi
    : >"agent-$side.log"
    : >notices.txt
    start_agent $side
    check_roles "$survivor" "after a failover ($method)"
    eventually grep -q "is a standby: .*$method" "agent-$side.log"
    eventually grep -q '^/pager .*pg_ctl start' notices.txt
    read -ra start_copy < <(grep '^/pager' notices.txt | grep -oP '\x60\K\S+/pg_ctl start[^\x60]+' | tail -n 1)
    as_postgres $side "${start_copy[@]}" -o '-k /run/postgresql' >copy.log 2>&1 || fail "the saved copy does not start"
    is $side 'SELECT count(*) FROM orders WHERE id = -1' 1 5433 || fail "the saved copy lacks the stranded row"
    as_postgres $side "$bin/pg_ctl" stop -D "${start_copy[-1]}" >>copy.log
    on $side rm -r "${start_copy[-1]}"
    is $side 'SELECT count(*) FROM orders WHERE id = -1' 0 || fail "the standby has the stranded row"
  done
done

cli report "$first_outage" >report.log
grep -q 'Lost replication slots: search' report.log || fail "the report does not name the lost slot"

lose west
cluster east restart
eventually is east 'SELECT pg_is_in_recovery()' f
! write east 3 || fail "a commit did not wait for the standby"
eventually write east 3
start_agent west
check_roles east "after the loss of the standby"
