#!/usr/bin/env bash
# The files of a release, in target/dist-files: a Debian package, an archive, an image, the Helm chart, a list of
# everything that the program is built of (SBOM, CycloneDX), and their checksums, signed.
#   SIGNING_KEY=FILE  signs with this SSH key (`ssh-keygen -Y`); without it nothing is signed, and it says so
#   BINARY=FILE       packs this program, in place of building one
#   ALSO=FOLDER       adds these files, such as a package that was built on another architecture
#   FAILOVERD_MANUAL_URL=URL  where docs/ is published, for the links in pages, alerts and units
set -euo pipefail
cd "$(dirname "$0")/.."
export PATH="$PATH:$HOME/.cargo/bin:$HOME/.cache/failoverd/bin:$HOME/.cache/failoverd/helm/bin"
target="$(realpath -m "${CARGO_TARGET_DIR:-target}")"
out="$target/dist-files"
version="$(cargo pkgid --offline | sed 's/.*[#@]//')"
platform="$(rustc -vV | sed -n 's/^host: //p')"
name="failoverd-$version-$platform"

if [ -z "${BINARY:-}" ]; then
  cargo build --locked --profile dist --bin failoverd
  BINARY="$target/dist/failoverd"
fi
if ! cargo cyclonedx --version >/dev/null 2>&1; then
  cargo install --quiet --locked --root "$HOME/.cache/failoverd" cargo-cyclonedx --version 0.5.10
fi

rm -rf "$out"
mkdir -p "$out/$name"
deploy/debian/build.sh "$BINARY" "$out"
deploy/image.sh "$BINARY" "$out/$name.oci.tar"
helm package deploy/helm/failoverd --version "$version" --app-version "$version" --destination "$out"
deploy/stage.sh "$BINARY" "$out/$name/usr"
ln "$out/$name/usr/bin/failoverd" "$out/$name/failoverd"
cp -r README.md LICENSE config/failoverd.toml systemd "$out/$name/"

# It writes beside each manifest.
list="$name.cdx"
trap 'rm -f "$list.json" {src,tests}/*/"$list.json"' EXIT
cargo cyclonedx --quiet --format json --target "$platform" --override-filename "$list"
# Where it was built is nobody's matter.
sed -i "s|path+file://$PWD|path+file://|g" "$list.json"
cp "$list.json" "$out/$list.json"
cp "$list.json" "$out/$name/SBOM.cdx.json"

# The same files give the same archive.
tar -C "$out" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$(git log -1 --format=%ct)" -cf - "$name" |
  gzip -n9 >"$out/$name.tar.gz"
rm -r "${out:?}/$name"
[ -z "${ALSO:-}" ] || cp "$ALSO"/* "$out"
(cd "$out" && sha256sum ./failoverd* | sed 's|\./||' >SHA256SUMS)
if [ -n "${SIGNING_KEY:-}" ]; then
  ssh-keygen -q -Y sign -n failoverd -f "$SIGNING_KEY" "$out/SHA256SUMS"
else
  echo "release: SHA256SUMS is not signed: SIGNING_KEY names no key" >&2
fi
ls -l "$out"
