#!/usr/bin/env bash
# phase.sh NAME COMMAND...: runs the command, and says how long it took.
# With PHASES=FILE it adds a line to that file, and `phase.sh --shares` prints the share of each line.
set -euo pipefail
if [[ $1 == --shares ]]; then
  awk -F '\t' '{ name[NR] = $1; wall[NR] = $2; cpu[NR] = $3; all += $3 } END {
    printf "%-18s %8s %8s %6s\n", "phase", "elapsed", "CPU", "share"
    for (i = 1; i <= NR; i++) printf "%-18s %6d s %6d s %4d %%\n", name[i], wall[i], cpu[i], 100 * cpu[i] / all + 0.5
  }' "$PHASES"
  exit
fi
name=$1 status=0
shift
printf '== %s\n' "$name"
"$@" || status=$?
# cutime and cstime of proc_pid_stat(5), in hundredths of a second.
read -ra stat <"/proc/$$/stat"
cpu=$(((stat[15] + stat[16]) / 100))
printf '== %s: %d s, and %d s of CPU\n' "$name" "$SECONDS" "$cpu"
printf '%s\t%d\t%d\n' "$name" "$SECONDS" "$cpu" >>"${PHASES:-/dev/null}"
exit "$status"
