#!/bin/sh
# Reads one request of failoverd agent, "start UNIT" or "stop UNIT", and answers "done".
set -eu
refuse() {
    echo "only a unit postgresql*.service can be started or stopped"
    exit 1
}
read -r verb unit
case $unit in
*[!A-Za-z0-9@._-]*) refuse ;;
postgresql*.service) ;;
*) refuse ;;
esac
# Units that require this one must go on running: a start would not bring them back.
case $verb in
start)
    systemctl reset-failed "$unit" 2>/dev/null || true
    # systemd may not have noticed yet that the last server has ended.
    systemctl restart --job-mode=ignore-requirements "$unit"
    ;;
stop) systemctl stop --no-block --job-mode=ignore-requirements "$unit" ;;
*) refuse ;;
esac
echo "done"
