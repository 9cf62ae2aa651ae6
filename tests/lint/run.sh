#!/usr/bin/env bash
# Lints the shell, Python and JavaScript files that `exempt` does not list, and type-checks Python outside tests/.
set -euo pipefail
cd "$(dirname "$0")/../.."
cache="${XDG_CACHE_HOME:-$HOME/.cache}/failoverd"
status=0

# lint PATTERN COMMAND...: runs the command on the files whose path matches the Perl regular expression.
lint() {
  local pattern="$1" files
  shift
  mapfile -t files < <(
    find . \( -name .git -o -name target -o -name node_modules \) -prune -o -type f -printf '%P\n' |
      grep -P "$pattern" | grep -vxFf tests/lint/exempt | sort
  )
  printf '%s: %d files\n' "${1##*/}" "${#files[@]}"
  if ((${#files[@]})); then "$@" "${files[@]}" || status=1; fi
}

lint '\.sh$' shellcheck
lint '\.py$' "$cache/venv/bin/ruff" check --quiet --no-cache --line-length 120
lint '^(?!tests/).*\.py$' "$cache/venv/bin/mypy" --strict --cache-dir=/dev/null
NODE_PATH="$cache/node/node_modules" lint '\.[cm]?js$' "$cache/node/node_modules/.bin/eslint" \
  --config tests/lint/eslint.config.cjs --max-warnings 0
exit "$status"
