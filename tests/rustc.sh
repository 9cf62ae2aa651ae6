#!/usr/bin/env bash
# Compiles our own crates for the long suites: with clippy, which lints what it builds, and with an optimized kernel, in
# which the tests in virtual time spend their time. A profile would optimize the kernel's own tests too, and that takes
# longer than to run them.
set -euo pipefail
crate=${CARGO_CRATE_NAME:-}
if [[ $crate =~ ^failoverd_(kernel|model)$ && " $* " != *" --test "* ]]; then
  set -- "$@" -C opt-level=1
  # Each further unit optimizes its own copy of the inline functions, which pays only if the units are kept.
  [[ " $* " == *" incremental="* ]] || set -- "$@" -C codegen-units=1
fi
# The tests start these programs thousands of times. At a fixed address they need no relocation, which is most of a start.
if [[ $crate == it || ($crate == failoverd && " $* " == *" --crate-type bin "*) ]]; then
  set -- "$@" -C relocation-model=static
fi
# The build of a library's unit tests has all its code, so clippy need not read it twice.
if [[ $crate == failoverd* && " $* " == *" --crate-type lib "* ]]; then
  exec "$@" "${CLIPPY_ARGS:---cap-lints=warn}"
fi
if clippy-driver --version >/dev/null 2>&1; then
  exec clippy-driver "$@"
fi
if [[ ${WARNINGS:-} == deny ]]; then
  echo 'clippy is missing: rustup component add clippy' >&2
  exit 1
fi
exec "$@"
