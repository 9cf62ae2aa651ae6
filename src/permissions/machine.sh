#!/bin/bash
# Sets up the machine at its first start. CloudFormation puts the variables that this needs after the first line.
set -euo pipefail
: "${REGION:?}" "${STACK:?}" "${VOLUME:?}" "${PACKAGE:?}"
export AWS_DEFAULT_REGION=$REGION DEBIAN_FRONTEND=noninteractive

# Tries for ten minutes: the former machine may still hold the volume, and a new role takes a while to count.
retry() {
  for _ in $(seq 60); do
    "$@" && return
    sleep 10
  done
  return 1
}
download() { retry curl -fsSL --proto =https -o "$1" "$2"; }
instance=$(cat /var/lib/cloud/data/instance-id)
# CloudFormation refuses the signal of a machine that only replaces a failed one.
signal() {
  aws cloudformation signal-resource --stack-name "$STACK" --logical-resource-id Machine --unique-id "$instance" --status "$1" || true
}
# Auto Scaling replaces a machine that has stopped.
trap 'signal FAILURE; systemctl poweroff' EXIT

retry apt-get update
retry apt-get install -y awscli curl
download /tmp/ssm.deb "https://s3.$REGION.amazonaws.com/amazon-ssm-$REGION/latest/debian_arm64/amazon-ssm-agent.deb"
retry apt-get install -y /tmp/ssm.deb

retry aws ec2 attach-volume --volume-id "$VOLUME" --device /dev/sdf --instance-id "$instance"
disk=/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_${VOLUME/-/}
retry test -e "$disk"
# Only this exit code says that the volume is blank.
blank=0
blkid -p "$disk" || blank=$?
if [ "$blank" = 2 ]; then mkfs.ext4 -q "$disk"; fi

# The volume holds the configuration, the state, and the package, so that a new machine runs the same version.
mkdir -p /srv/failoverd /etc/failoverd /var/lib/failoverd
cat >>/etc/fstab <<END
$disk /srv/failoverd ext4 defaults 0 2
/srv/failoverd/etc /etc/failoverd none bind 0 0
/srv/failoverd/state /var/lib/failoverd none bind 0 0
END
mount /srv/failoverd
mkdir -p /srv/failoverd/etc /srv/failoverd/state
mount /etc/failoverd
mount /var/lib/failoverd
# Each URL has its own file: an update installs the new package, and its rollback finds the old one.
kept=/srv/failoverd/$(sha256sum <<<"$PACKAGE" | cut -c1-16).deb
package=$kept
if [ ! -e "$kept" ]; then
  package=/tmp/failoverd.deb
  download "$package" "$PACKAGE"
fi
if [ "$(dpkg-deb --field "$package" Architecture)" != "$(dpkg --print-architecture)" ]; then
  echo "The parameter Package must be the URL of a Debian package for arm64." >&2
  exit 1
fi
# The files on the volume need the same owner on every machine.
groupadd --system --gid 447 failoverd
useradd --system --uid 447 --gid 447 --home-dir /var/lib/failoverd --shell /usr/sbin/nologin failoverd
install -d -m 750 -g failoverd /etc/failoverd
install -d -m 700 -o failoverd -g failoverd /var/lib/failoverd
retry apt-get install -y "$package"

# The alarm goes off when this metric is missing.
cat >/etc/systemd/system/failoverd-alive.service <<END
[Unit]
Description=Tell CloudWatch that failoverd answers
[Service]
Type=oneshot
TimeoutStartSec=50
StandardOutput=null
ExecStart=/usr/bin/failoverd status
ExecStart=/usr/bin/aws cloudwatch put-metric-data --region $REGION --namespace failoverd --metric-name Alive --dimensions Stack=$STACK --value 1
END
cat >/etc/systemd/system/failoverd-alive.timer <<END
[Timer]
OnCalendar=minutely
AccuracySec=1
[Install]
WantedBy=timers.target
END
systemctl daemon-reload
systemctl enable --now failoverd-alive.timer

# A machine whose daemon does not start stays up, so that somebody can correct the configuration on its volume.
trap 'signal FAILURE' EXIT
retry failoverd status
if [ ! -e "$kept" ]; then
  install -m 644 "$package" "$kept.new"
  sync "$kept.new"
  mv "$kept.new" "$kept"
fi
trap - EXIT
signal SUCCESS
