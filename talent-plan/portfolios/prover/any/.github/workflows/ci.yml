# Tests all finished lessons after each push, and shows the report on the page of the run.
# On GitHub, set the repository variable KEYPROOF_URL to the address from which you cloned keyproof.
name: Checks

on: push

permissions:
  contents: read

jobs:
  lessons:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      - name: Install the tools
        env:
          KEYPROOF_URL: ${{ vars.KEYPROOF_URL }}
        run: |
          git clone --depth 1 "${KEYPROOF_URL:?set this repository variable}" ~/keyproof
          rustup update stable
          cargo install --path ~/keyproof/talent-plan/lesson --locked --debug
          npm install

      - name: Run the stages
        run: lesson report >> "$GITHUB_STEP_SUMMARY"

      - name: Run the demo
        run: bash demo.sh
