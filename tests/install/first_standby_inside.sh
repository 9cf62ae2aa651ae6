#!/usr/bin/env bash
# Runs on the machine that first_standby.sh boots. Two instances of the database stand for the guide's two servers.
set -eEuo pipefail
exec 3>&1
trap 'exec >&3; echo "failed in line $LINENO"; tail /srv/last.log; journalctl -u "failoverd*" -u "$engine*" | grep -v drift: | tail -n 20; failoverd status; failoverd services blog' ERR
engine=$1
declare -A address=([east]=192.0.2.1 [west]=192.0.2.2)
export PASSWORD='p@ss/w%rd'

step() { echo "$SECONDS s: $*"; }
within() {
  local end=$((SECONDS + $1))
  until "${@:2}" >/srv/last.log 2>&1; do
    [ $SECONDS -lt $end ] || return 1
    sleep 0.5
  done
}
# Prints the blocks of step $1 of the guide, or only number $2 of them, without those for the other database.
blocks() {
  awk -v step="$1." -v only="${2:-}" -v engine="$engine" '/^[0-9]+\. |^#/ { is_step = $1 == step; count = 0 }
    /```/ { inside = /```./; count += inside; next } $1 == "#" && tolower($2) != engine { inside = 0 }
    is_step && inside && (!only || count == only)' /run/work/own-servers.md
}
play() { step "step $1" && blocks "$@" | bash -e; }
# Plays a step with the names of the instance $2.
play_on() {
  blocks "$1" | sed "s|east/|$2/|; s|15\(.\)main|15\1$2|; s|psql|& -h /run/$2|; s|mariadb -e|mariadb -S /run/$2/socket -e|
    s|mariadb.conf.d|$2|; s|restart mariadb|&-$2|; s|10.0.0.0/8|192.0.2.0/24|; s|0\.0\.0\.0|${address[$2]}|
    s|failoverd-agent|&-$2|; /disable --now/d; /scp /d; ${3:-}" | bash -e
}
unit() { if [ "$engine" = mariadb ]; then echo "mariadb-$1"; else echo "postgresql@15-$1"; fi; }
sql() {
  if [ "$engine" = mariadb ]; then
    mariadb -S "/run/$1/socket" -NB -u app blog -e "$2"
  else
    runuser -u postgres -- psql -XAtq -h "/run/$1" -c "$2"
  fi
}
write() { sql "$1" 'INSERT INTO posts VALUES (1)'; }
has_posts() { [ "$(sql "$1" 'SELECT count(*) FROM posts')" = "$2" ]; }
# A plain "yes", and not "yes, not proved".
protected() { failoverd services | tee /dev/stderr | grep -E "^ blog +$1 +yes +[a-z]+ \(ready\)"; }
add_unit() { printf '%s\n' '[Unit]' DefaultDependencies=no '[Service]' "ExecStart=$2" >"/etc/systemd/system/$1.service"; }

install_postgresql() {
  install -d -o postgres "/run/$1" /run/postgresql
  pg_createcluster 15 "$1" -o "unix_socket_directories=/run/$1" -o fsync=off -o "listen_addresses=db.$1.example" -- -N
  pg_conftool 15 "$1" set port 5432
  sed "s|/etc/failoverd-agent|&-$1|; /^\[Service\]/a BindPaths=/etc/failoverd-agent-$1:/etc/failoverd-agent" \
    /usr/lib/systemd/system/failoverd-agent.service >"/etc/systemd/system/failoverd-agent-$1.service"
}

install_mariadb() {
  mkdir -p "/run/$1" "/etc/mysql/$1"
  printf '%s\n' '[mariadbd]' user=root "datadir=/srv/$1" "socket=/run/$1/socket" "bind_address=${address[$1]}" \
    innodb_log_file_size=8M innodb_use_native_aio=OFF "!includedir /etc/mysql/$1" >"/etc/mysql/$1.cnf"
  mariadb-install-db --defaults-file="/etc/mysql/$1.cnf" --skip-test-db
  printf '%s\n' '[Service]' Type=notify "ExecStart=/usr/sbin/mariadbd --defaults-file=/etc/mysql/$1.cnf" \
    >"/etc/systemd/system/mariadb-$1.service"
}

# What the reader has: an application behind sshd, a zone and two receivers.
set_up() {
  rm -rf /usr/sbin/policy-rc.d /etc/postgresql/* /var/lib/postgresql/15/*
  dpkg -i /run/work/*.deb
  cat >/srv/web.py <<'END'
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()

    def do_POST(self):
        with open("/srv" + self.path, "ab") as notices:
            notices.write(self.rfile.read(int(self.headers["content-length"])) + b"\n")
        self.do_GET()

ThreadingHTTPServer((sys.argv[1], 80), Handler).serve_forever()
END
  ip address add 192.0.2.3 dev lo
  printf '%s\n' '127.0.0.1 localhost' '192.0.2.3 ns.example hooks.example' >/etc/hosts
  systemd-run python3 /srv/web.py 192.0.2.3
  for side in east west; do
    ip address add "${address[$side]}" dev lo
    echo "${address[$side]} db.$side.example app.$side.example" >>/etc/hosts
    "install_$engine" $side
    systemctl start "$(unit $side)"
    add_unit blog-$side "python3 /srv/web.py ${address[$side]}"
    add_unit ssh-$side "/usr/sbin/sshd -D -f /dev/null -h /srv/host-key -oListenAddress=${address[$side]} -oPidFile=none"
  done
  ssh-keygen -q -t ed25519 -N '' -f /srv/host-key
  mkdir -p /run/sshd
  # systemctl asks systemd through D-Bus unless it runs as root.
  systemctl start dbus blog-east ssh-east ssh-west
  [ "$engine" != mariadb ] || mariadb -S /run/east/socket -e 'CREATE DATABASE blog; CREATE USER app; GRANT ALL ON blog.* TO app'
  sql east 'CREATE TABLE posts (id int); INSERT INTO posts VALUES (1)'

  printf '%s\n' '@ 10 SOA ns admin 1 60 60 60 60' '@ NS ns' 'ns A 192.0.2.3' 'blog A 192.0.2.1' >/var/lib/bind/example.zone
  echo 'options { pid-file none; session-keyfile none; recursion no; dnssec-validation no; };' >/etc/bind/named.conf
}

cd /srv
set_up >/srv/last.log 2>&1
for side in east west; do play_on 2 $side; done
play 3
for side in east west; do
  [ "$engine" = postgresql ] || continue
  mv /etc/failoverd/agents/$side .
  sed -i "1i listen = '${address[$side]}:7947'" $side/agent.toml
  play_on 4 $side
done
[ "$engine" != postgresql ] || rm /etc/failoverd/tls/ca.key

# Both application servers are this machine, so each has a unit of its own, and one user serves both.
blocks 5 1 | sed 's|scp \(.*\) app.*|cp \1 .|' | bash -e
blocks 5 2 | sed 's/ blog\b/ blog-*/g' | bash -e
blocks 5 3 | sed 's/ blog$/ blog-east/' | bash -e

play 6 1
blocks 6 2 >>/etc/bind/named.conf
systemd-run --quiet --working-directory /var/lib/bind named -g -n 1 -c /etc/bind/named.conf
blocks 6 3 | sed s/https/http/ | SECRET=$(awk -F '"' '/secret/ { print $2 }' /etc/bind/failoverd.key) bash -e
blocks 7 | sed 's/tcp = .*/tcp = ["ns.example:80"]/; s/ blog"/ blog-{region}"/' >>/etc/failoverd/failoverd.toml
play 8
within 60 eval 'failoverd services | grep "failoverd reprotect blog"'
play 9
has_posts west 1
play_on 10 east
play_on 10 west '/on the primary/d'
within 60 failoverd readiness --now
blocks 11 | sed -n 's/^ *\$ //p' | bash -e
within 60 protected east
[ "$(failoverd readiness | wc -l)" = 1 ]
write east
play 12
within 60 protected west
write west
[ "$(systemctl is-active blog-east blog-west | xargs || true)" = 'inactive active' ]

step "a restart of the primary wakes nobody"
: >/srv/pager
systemctl stop "$(unit west)"
within 30 grep -q incident_opened /srv/chat
systemctl start "$(unit west)"
within 60 write west
within 60 protected west
[ ! -s /srv/pager ]

step "the loss of west"
within 10 has_posts east 4
systemctl stop blog-west ssh-west 'failoverd-agent-west*'
systemctl kill --signal=KILL "$(unit west)"
within 90 grep -q 'failoverd approve' /srv/pager
within 30 failoverd approve --yes --watch
cat /srv/last.log
[ "$(grep -c FAILED /srv/last.log || true)" = 0 ]
write east
[ "$(dig +short @ns.example blog.example)" = "${address[east]}" ]

step "its return"
systemctl start "$(unit west)"
[ "$engine" != postgresql ] || systemctl start failoverd-agent-west
systemctl start ssh-west
within 60 failoverd reprotect blog --watch
within 30 has_posts west 5
within 90 protected east
echo 'all is well'
