# Untested: neither this workflow nor its tests have run with a real TiKV.
name: Real TiKV

on:
  workflow_dispatch:
  schedule:
    - cron: "17 3 * * 1"

permissions:
  contents: read

jobs:
  playground:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: cargo test --locked -p cluster-tests --test all --no-run
      - name: Start PD and three TiKV nodes
        timeout-minutes: 15
        run: |
          curl --proto '=https' -sSf https://tiup-mirrors.pingcap.com/install.sh | sh
          # TiKV refuses to start with a low limit on open files.
          sudo prlimit --pid $$ --nofile=1000000:1000000
          printf '[storage]\nreserve-space = "0MB"\n' >tikv.toml
          ~/.tiup/bin/tiup playground v8.5.7 --mode tikv-slim --kv 3 --kv.config tikv.toml \
            --without-monitor --tag test >playground.log 2>&1 &
          until curl -sf http://127.0.0.1:2379/pd/api/v1/stores | grep -q '"count": 3'; do
            kill -0 $!
            sleep 2
          done
      - run: cargo test --locked -p cluster-tests --test all any_tikv
        env:
          TEST_STORE: tikv://127.0.0.1:2379
      - if: failure()
        run: tail -n 100 playground.log ~/.tiup/data/test/*/*.log
