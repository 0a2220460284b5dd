# Publishes the course. In the repository's settings, choose "GitHub Actions" as the source of Pages.
# Untested on GitHub: this file passes actionlint.
name: Book

on:
  push:
    branches: [main]

permissions:
  contents: read

concurrency: book

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: cargo install mdbook mdbook-mermaid lychee --locked --debug
      - run: cargo xtask book
      - uses: actions/upload-pages-artifact@v3
        with:
          path: target/book/html

  publish:
    needs: build
    runs-on: ubuntu-24.04
    environment: github-pages
    permissions:
      pages: write
      id-token: write
    steps:
      - uses: actions/deploy-pages@v4
