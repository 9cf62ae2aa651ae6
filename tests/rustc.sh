#!/usr/bin/env bash
# Compiles our own crates for the tests: with clippy, which lints what it builds, and with an optimized kernel, in which
# the tests in virtual time spend most of their time. A profile would optimize the kernel's tests too, and that takes
# longer than to run them.
set -euo pipefail
if [[ " $* " == *" --crate-name failoverd_kernel "* && " $* " != *" --test "* ]]; then
  set -- "$@" -C opt-level=2
fi
exec clippy-driver "$@"
