#!/usr/bin/env bash
# stage.sh BINARY FOLDER: lays out what is installed below /usr. The package and the archive are made of it.
#   FAILOVERD_MANUAL_URL=URL  where docs/ is published; without it, units and alerts point to the installed manual
set -euo pipefail
umask 022
binary="$(realpath "$1")" usr="$(realpath -m "$2")"
cd "$(dirname "$0")/.."
put() { mkdir -p "$(dirname "$usr/$1")" && cat >"$usr/$1"; }
installed_manual=file:///usr/share/doc/failoverd
manual="${FAILOVERD_MANUAL_URL:-$installed_manual}"
with_manual_url() {
  local text
  text="$(cat)"
  printf '%s\n' "${text//"$installed_manual"/"$manual"}"
}

install -D -s "$binary" "$usr/bin/failoverd"
for unit in systemd/*.{service,socket}; do with_manual_url <"$unit" | put "lib/systemd/system/${unit##*/}"; done
install -D deploy/demo.py "$usr/share/failoverd/demo.py"
install -D systemd/agent-unit.sh "$usr/lib/failoverd/agent-unit"
put lib/sysusers.d/failoverd.conf <systemd/failoverd.sysusers.conf
put lib/tmpfiles.d/failoverd.conf <systemd/failoverd.tmpfiles.conf
"$binary" completions bash | put share/bash-completion/completions/failoverd
"$binary" completions zsh | put share/zsh/vendor-completions/_failoverd
"$binary" completions fish | put share/fish/vendor_completions.d/failoverd.fish
pages="$(mktemp -d)"
trap 'rm -r "$pages"' EXIT
"$binary" man --out "$pages" >/dev/null
find "$pages" -type f | while read -r page; do gzip -n9 <"$page" | put "share/man/man${page##*.}/${page##*/}.gz"; done
for file in config/{starter.toml,failoverd.schema.json}; do put "share/failoverd/${file##*/}" <"$file"; done
for file in config/failoverd.toml config/examples/{first,minimal}.toml systemd/{failoverd-exec.conf,agent.toml}; do
  put "share/doc/failoverd/examples/${file##*/}" <"$file"
done
for file in alerts.yml recording.yml dashboard.json; do
  with_manual_url <"deploy/prometheus/$file" | put "share/failoverd/prometheus/$file"
done
for page in docs/*.md docs/*/*.md docs/images/*.svg; do put "share/doc/failoverd/${page#docs/}" <"$page"; done
put share/doc/failoverd/copyright <LICENSE
