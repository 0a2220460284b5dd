#!/usr/bin/env bash
# Shows and measures what one lesson has added to the store: bash scripts/store.sh LESSON
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source-path=SCRIPTDIR/..
source scripts/lessons.sh

fail() {
    echo "error: $*" >&2
    exit 1
}

# Builds the store, and puts its command into the array `program`. It works in every directory.
build() {
    local word
    (cd store && sh -c "$(setting . build)")

    program=()
    while read -r word; do
        word=${word:1:-1}
        if [[ -f store/$word ]]; then word=$PWD/store/$word; fi
        program+=("$word")
    done < <(setting store program | grep -oE "\"[^\"]*\"|'[^']*'")
    ((${#program[@]} > 0)) || fail "store/lesson.toml has no program; set it, on one line"
}

kvs() {
    (cd "$data" && "${program[@]}" "$@")
}

redis-cli() {
    timeout 30 redis-cli -p "$port" "$@"
}

# expect OUTPUT COMMAND...
# Shows a command with its output, and checks that output.
expect() {
    local output
    output=$("${@:2}") || fail "'${*:2}' failed"
    echo "  ${*:2}  ->  ${output:-done}"
    [[ $output == "$1" ]] || fail "expected '$1' for '${*:2}'"
}

# Prints a port that no other program uses, between $1 and $1 + 9000.
free_port() {
    local port=$(($1 + RANDOM % 9000))
    while grep -qs "$(printf ':%04X ' $port)" /proc/net/tcp /proc/net/tcp6; do
        port=$((port + 1))
    done
    echo $port
}

# start_server [OPTION...]
start_server() {
    local deadline=$((SECONDS + 30))
    type -P redis-cli >/dev/null || fail "redis-cli is missing; run 'sudo apt install redis-tools'"

    port=$(free_port 10000)
    (cd "$data" && exec "${program[@]}" --addr "127.0.0.1:$port" "$@" &>"$data.log") &
    server=$!
    until redis-cli PING &>/dev/null; do
        ((SECONDS < deadline)) || fail "the server does not answer: $(tail "$data.log")"
        sleep 0.1
    done
}

stop_server() {
    if [[ $server ]]; then { kill -9 "$server" && wait "$server"; } 2>/dev/null || true; fi
    server=
}

# load CLIENTS ARGUMENT...
# Sends 2,048 requests with redis-benchmark, and prints their throughput.
load() {
    timeout 300 redis-benchmark -p "$port" -c "$1" -n 2048 --csv "${@:2}" 2>"$data.errors" |
        awk -F '"' 'NR > 1 { printf "  %s: %d requests per second\n", $2, $4 }' ||
        fail "redis-benchmark failed: $(tail "$data.errors")"
}

show_1() {
    echo "The command line of $(kvs -V):"
    expect "" kvs set language Rust
    expect "Key not found" kvs get mascot
}

show_2() {
    local value start
    echo "A value survives the end of its process."
    expect "" kvs set language Rust
    expect Rust kvs get language

    echo "100 processes overwrite one key with 100 kB each. Compaction frees the old values."
    value=$(printf '%100000s' '' | tr ' ' x)
    start=$(date +%s%N)
    for _ in {1..100}; do kvs set large "$value"; done
    echo "  $((($(date +%s%N) - start) / 100000)) microseconds per durable write, with the start of its process"
    echo "  $(du -sk "$data" | cut -f 1) KiB on disk, after 10,000 kB of writes"
}

show_3() {
    echo "redis-cli writes to the server, which is then killed with kill -9, and started again."
    start_server
    expect OK redis-cli SET language Rust
    stop_server
    start_server
    expect Rust redis-cli GET language

    echo "With one client:"
    load 1 -t set,get

    if [[ -f store/benches/engines.rs ]]; then
        echo "The store and sled run the same benchmark. Its first build takes some minutes."
        cargo bench --quiet --target-dir target --package kvs --bench engines \
            --profile "${BENCHMARK_PROFILE:-bench}" -- --quick --discard-baseline
    fi
}

show_4() {
    echo "One client pauses within a request, and another one is still served."
    start_server
    exec 3<>"/dev/tcp/127.0.0.1/$port"
    printf '*2\r\n' >&3
    expect PONG redis-cli PING

    echo "With 8 clients:"
    load 8 -t set,get

    if [[ $(setting store language) == rust && $(setting store edition) ]]; then
        show_stage 4 pool
    fi
}

show_5() {
    echo "64 clients increment one counter. They share their syncs, and no increment is lost."
    start_server
    load 64 INCR visits
    expect 2048 redis-cli GET visits

    echo "With 64 clients:"
    load 64 -t set,get
}

show_metrics() {
    local metrics_port
    metrics_port=$(free_port 20000)

    echo "The server counts its requests for Prometheus."
    start_server --metrics-addr "127.0.0.1:$metrics_port"
    expect OK redis-cli SET language Rust
    exec 3<>"/dev/tcp/127.0.0.1/$metrics_port"
    printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3
    timeout 30 grep -E '^kvs_(requests_total|commit_seconds_(count|sum))' <&3
}

build

# /tmp may be in memory, where a sync costs nothing.
mkdir -p target
scratch=$(mktemp -d -p "$PWD/target")
data=$scratch/data
server=
trap 'stop_server; rm -rf "$scratch"' EXIT

mkdir "$data"
"show_$1"
