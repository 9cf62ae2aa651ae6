# shellcheck shell=bash
# Is a part of the last release's first_standby_inside.sh, where upgrade.sh puts it, and uses its functions.

# A later version may ask for more proof, but may not take the protection away.
protected() { failoverd services | tee /dev/stderr | grep -E "^ blog +$1 +yes\b"; }
has_visits() { [ "$(sql "$1" 'SELECT count(*) FROM visits')" = "$(wc -l </srv/acknowledged)" ]; }
visit_all_the_time() {
  until [ -e /srv/upgraded ]; do
    if sql east 'INSERT INTO visits VALUES (1)' 2>>/srv/errors; then echo >>/srv/acknowledged; fi
    sleep 0.1
  done
}
# No daemon answers during its restart.
watch_services() {
  until [ -e /srv/upgraded ]; do
    failoverd services --json 2>/dev/null | jq -r '.[] | "\(.region) \(.unprotected.reason // "protected")"' >>/srv/seen || true
    sleep 0.2
  done
}
has_been_watched() { [ "$(wc -l </srv/seen)" -ge "$1" ]; }

step "the upgrade"
sql east 'CREATE TABLE visits (id int)'
truncate --size 0 /srv/pager /srv/errors /srv/seen
visit_all_the_time &
watch_services &
within 30 has_been_watched 5

old_daemon=$(systemctl show --value --property MainPID failoverd)
dpkg -i /run/work/new/*.deb >/srv/last.log 2>&1
[ "$(systemctl show --value --property MainPID failoverd)" != "$old_daemon" ]
# The package restarts an agent by the name of its own unit. Ours are copies of it, one for each server.
for side in west east; do
  unit=/etc/systemd/system/failoverd-agent-$side.service
  [ -e $unit ] || continue
  sed "s|/etc/failoverd-agent|&-$side|; /^\[Service\]/a BindPaths=/etc/failoverd-agent-$side:/etc/failoverd-agent" \
    /usr/lib/systemd/system/failoverd-agent.service >$unit
  systemctl daemon-reload
  systemctl restart "failoverd-agent-$side"
done
within 60 failoverd readiness --now
# At least a minute, which outlasts the start's grace and `confirm_for`.
within 180 has_been_watched $(($(wc -l </srv/seen) + 300))
touch /srv/upgraded
wait

uniq -c /srv/seen
cat /srv/pager /srv/errors
# After any start, the daemon waits for `startup_grace`, and says so.
[ "$(uniq /srv/seen | paste -sd ,)" = 'east protected,east warming_up,east protected' ]
[ ! -s /srv/pager ]
[ ! -s /srv/errors ]
has_visits east
within 10 has_visits west
echo "$(wc -l </srv/acknowledged) writes"
echo 'the upgrade went unnoticed'
