name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    # Build on the oldest supported Debian, so that the binary runs with its glibc.
    container: golang:1.27-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - name: Build the packages and clients
        run: |
          git config --global --add safe.directory "$PWD"
          make package client VERSION="${GITHUB_REF_NAME#v}"

      - name: Write the checksums
        run: |
          mkdir dist
          find out -maxdepth 1 -type f -name 'hamgr*' -exec cp -t dist {} +
          cd dist
          sha256sum -- hamgr* > SHA256SUMS

      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: dist
          if-no-files-found: error

  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist

      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "hamgr ${GITHUB_REF_NAME#v}" \
            --notes "See CHANGELOG.md for the changes. Verify downloads with: sha256sum --check --ignore-missing SHA256SUMS" \
            ./hamgr* SHA256SUMS
