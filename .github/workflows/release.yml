name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  # Pages, alerts and units link to the manual of their own version.
  FAILOVERD_MANUAL_URL: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}/docs

jobs:
  # For small Graviton machines, such as that of `failoverd iam --cloudformation`.
  arm:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      - name: Build and install the package
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          cargo build --locked --profile dist --bin failoverd
          mkdir target/arm
          deploy/debian/build.sh target/dist/failoverd target/arm
          apt-get update
          apt-get install -y ./target/arm/failoverd_*.deb
          failoverd check
      - uses: actions/upload-artifact@v4
        with:
          name: arm
          path: target/arm
          if-no-files-found: error

  packages:
    needs: arm
    runs-on: ubuntu-latest
    timeout-minutes: 120
    # Debian 12 sets the oldest glibc that the binary needs. Each package is installed and tried, which needs root.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade is tried from the last release's package.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/download-artifact@v4
        with:
          name: arm
          path: target/arm
      - name: Compare the tag with the version
        run: test "$GITHUB_REF_NAME" = "v$(cargo pkgid | sed 's/.*[#@]//')"
      - name: Build, sign and try the packages
        env:
          KEY: ${{ secrets.SIGNING_KEY }}
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          (umask 077; printf '%s\n' "${KEY:?the secret SIGNING_KEY is not set}" > "$RUNNER_TEMP/key")
          ssh-keygen -y -f "$RUNNER_TEMP/key" > "$RUNNER_TEMP/key.pub"
          env -u KEY SIGNING_KEY="$RUNNER_TEMP/key" ALSO=target/arm make packages
          cp "$RUNNER_TEMP/key.pub" target/dist-files/releases.pub
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/dist-files
          if-no-files-found: error

  # Only this job may write, and it runs none of our dependencies' code.
  draft:
    needs: packages
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "Read docs/CHANGELOG.md and docs/upgrade.md first." ./*
