#!/bin/sh
# Written by `failoverd cluster init`. Run it as root on the machine of this member.
set -eu
umask 022
cd "$(dirname "$0")"
if [ -f failoverd-etcd.service ] && ! command -v etcd >/dev/null; then
    echo "etcd is not installed: install it, then run this again" >&2
    exit 1
fi
if [ -f /etc/failoverd/tls/ca.pem ] && ! cmp -s tls/ca.pem /etc/failoverd/tls/ca.pem; then
    echo "/etc/failoverd/tls/ca.pem is another CA, which agents may trust: repeat 'cluster init' with --ca, or remove that file" >&2
    exit 1
fi
for file in */*; do
    case $file in
    *.key) install -D -o failoverd -m 600 "$file" "/etc/failoverd/$file" ;;
    *) install -D -m 644 "$file" "/etc/failoverd/$file" ;;
    esac
done
if [ -f failoverd-etcd.service ]; then
    install -m 644 failoverd-etcd.service /etc/systemd/system/
    systemctl daemon-reload
    systemctl enable --now failoverd-etcd
fi
systemctl restart failoverd
echo "Installed. When all members are, run: failoverd cluster check"
