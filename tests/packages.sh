#!/usr/bin/env bash
# For a release: both ways to install from source give a binary that works, `cargo install` of the packages as a
# registry hands them out, and `cargo install --git`. Beside the dependencies that the tests have built, each compiles
# our own crates once.
set -euo pipefail
cd "$(dirname "$0")/.."
export PATH="$PATH:$HOME/.cargo/bin"
built="$(realpath -m "${CARGO_TARGET_DIR:-target}")"
here="$built/packages"
rm -rf "$here"
mkdir -p "$here"
# The dependencies that the tests have built, linked: theirs stay as they are.
export CARGO_BUILD_BUILD_DIR="$here/build" CARGO_TARGET_DIR="$here/target" CARGO_INCREMENTAL=0
mkdir -p "$here/build/debug"
if [ -d "$built/debug/build" ]; then cp -al "$built/debug/build" "$here/build/debug/"; fi

# try NAME ARGUMENT...: installs it, and sees whether it works.
try() {
  local name="$1" begun=$SECONDS binary="$here/$1/bin/failoverd"
  shift
  # cargo may take our own crates from elsewhere for these.
  rm -rf "$here"/build/debug/build/failoverd*
  cargo install --quiet --locked --debug --no-track --root "$here/$name" "$@"
  "$binary" --version
  tests/install/fails_over.sh "$binary"
  printf 'packages: %s: works (%d s)\n' "$name" "$((SECONDS - begun))"
}

cargo package --workspace --exclude failoverd-fleet --no-verify --allow-dirty --quiet
for package in "$CARGO_TARGET_DIR"/package/*.crate; do tar -C "$here" -xzf "$package"; done
version="$(cargo pkgid failoverd | sed 's/.*[#@]//')"
# The registry does not have these versions of our other crates yet.
cat >>"$here/failoverd-$version/Cargo.toml" <<TOML

[workspace]

[patch.crates-io]
failoverd-kernel.path = "../failoverd-kernel-$version"
failoverd-model.path = "../failoverd-model-$version"
failoverd-providers.path = "../failoverd-providers-$version"
TOML
cargo update --quiet --offline --manifest-path "$here/failoverd-$version/Cargo.toml" failoverd-{kernel,model,providers}
try package --path "$here/failoverd-$version"

git clone --quiet --bare . "$here/failoverd.git"
try git --git "file://$here/failoverd.git"

# The files of a release, checked as a user is told to (docs/SECURITY.md).
key="$here/key"
ssh-keygen -q -t ed25519 -N '' -C releases -f "$key"
CARGO_TARGET_DIR="$here" SIGNING_KEY="$key" BINARY="$here/git/bin/failoverd" deploy/release.sh
cd "$here/dist-files"
printf 'releases %s\n' "$(cat "$key.pub")" >allowed_signers
ssh-keygen -Y verify -f allowed_signers -I releases -n failoverd -s SHA256SUMS.sig <SHA256SUMS
sha256sum --check SHA256SUMS
tar -xzf ./*.tar.gz
./failoverd-*/failoverd --version
grep -q '"name": "aws-sdk-route53"' ./*.cdx.json
printf x >>"$(ls ./*.tar.gz)"
if sha256sum --check --quiet SHA256SUMS &>/dev/null; then
  echo "packages: a changed archive passes the check" >&2
  exit 1
fi
echo "packages: the files of a release are whole and signed"
