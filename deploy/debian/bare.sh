#!/usr/bin/env bash
# bare.sh FOLDER PACKAGE,…: the smallest Debian 12 with these packages, from this machine's sources.
set -euo pipefail
apt-get indextargets --format 'deb $(REPO_URI) $(RELEASE) main' 'Origin: Debian' | sort -u |
  mmdebstrap --quiet --variant=apt --include="$2" bookworm "$1" -
