# A tag such as v0.6.0 builds the programs and the image, and creates the draft of a release.
# Untested on GitHub: this file passes actionlint.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  checks:
    uses: ./.github/workflows/checks.yml

  build:
    strategy:
      matrix:
        os: [ubuntu-22.04, ubuntu-22.04-arm, macos-15]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install && rustup component add llvm-tools
      - run: packaging/release
      # This builds the image from the archive, and runs it and the units.
      - if: runner.os == 'Linux'
        run: |
          sudo apt-get update && sudo apt-get install --yes redis-tools
          cd target/packages/keyproof-*/
          sudo packaging/check
          image=$(basename "$PWD")-image.tar.gz
          cd ..
          docker save keyproof | gzip >"$image"
          shasum -a 256 "$image" >"$image.sha256"
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.os }}
          path: target/packages/*.tar.gz*

  draft:
    needs: [checks, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." ./*.tar.gz*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
