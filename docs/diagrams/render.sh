#!/usr/bin/env bash
# Renders each diagram of this folder into docs/images. It needs Debian's graphviz and plantuml.
set -euo pipefail
cd "$(dirname "$0")"
style=(-Goutputorder=nodesfirst -Gfontname=Helvetica -Gfontsize=13 -Gbgcolor=white -Gpad=0.2 -Gstyle="rounded,filled" -Gfillcolor="#f3f5f8" -Gcolor="#9aa5b1"
  -Nfontname=Helvetica -Nfontsize=12 -Nshape=box -Nstyle=filled -Nfillcolor=white -Nmargin="0.15,0.08"
  -Efontname=Helvetica -Efontsize=11 -Ecolor="#52606d")
for source in *.dot; do dot -Tsvg "${style[@]}" "$source" >"../images/${source%.dot}.svg"; done
plantuml -tsvg -nometadata -config style.iuml -output ../images ./*.puml
