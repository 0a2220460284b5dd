#!/usr/bin/env bash
# Starts three nodes, and kills their leader while redis-cli uses them. Its argument is the lab:
# cluster or transactions.
set -euo pipefail
cd "$(dirname "$0")/.."

fail() {
    echo "error: $*" >&2
    exit 1
}

# Processes 1 to 3 are the nodes, and process 4 is the coordinator.
pids=()
ports=()

choose_ports() {
    local id port=$((10000 + RANDOM % 9000))
    for id in 1 2 3 4; do
        while grep -qs "$(printf ':%04X ' $port)" /proc/net/tcp /proc/net/tcp6; do
            port=$((port + 1))
        done
        ports[id]=$((port++))
    done
}

# Starts process $1 of $program, with its own directory.
start() {
    local binary=$PWD/target/debug/$program directory=$data/$program-$1
    local options=(--addr "127.0.0.1:${ports[$1]}")
    options+=(--nodes "127.0.0.1:${ports[1]},127.0.0.1:${ports[2]},127.0.0.1:${ports[3]}")
    if (($1 <= 3)); then options+=(--id "$1"); fi

    mkdir -p "$directory"
    (cd "$directory" && exec "$binary" "${options[@]}" >>"$directory.log" 2>&1) &
    pids[$1]=$!
    expect PONG "$1" PING >/dev/null
}

stop() {
    local id
    for id; do
        { kill -9 "${pids[id]}" && wait "${pids[id]}"; } 2>/dev/null || true
        unset "pids[id]"
    done
}

# Sends a command to process $1, and prints the reply.
ask() {
    timeout 30 redis-cli -p "${ports[$1]}" "${@:2}" 2>&1 || true
}

# Shows a command to process $2, and checks that the reply is $1. Repeats it during an election.
expect() {
    local reply deadline=$((SECONDS + 30))
    while reply=$(ask "${@:2}") && [[ $reply =~ ^(TRYAGAIN|UNKNOWN|Could\ not\ connect) ]]; do
        ((SECONDS < deadline)) || break
        sleep 0.1
    done

    echo "  redis-cli -p ${ports[$2]} ${*:3}  ->  $reply"
    if [[ $reply != "$1" ]]; then
        tail "$data"/*.log >&2
        fail "expected '$1' for '${*:3}', but got '$reply'"
    fi
}

# Kills the leader, and stores its id in $leader.
kill_leader() {
    local deadline=$((SECONDS + 30))
    leader=1
    until [[ $(ask $leader ROLE) == leader ]]; do
        ((SECONDS < deadline)) || fail "the nodes have no leader; run 'lesson --lesson cluster'"
        leader=$((leader % 3 + 1))
        sleep 0.1
    done

    echo "Node $leader is the leader. It is killed with kill -9."
    stop $leader
}

# Begins a transaction, and stores its id in $transaction.
begin() {
    transaction=$(ask 4 BEGIN)
    echo "  redis-cli -p ${ports[4]} BEGIN  ->  $transaction"
}

show_cluster() {
    echo "Three nodes start. A client writes to one, and reads from another."
    for id in 1 2 3; do start $id; done
    expect OK 1 SET language Rust
    expect Rust 2 GET language

    kill_leader
    expect Rust $((leader % 3 + 1)) GET language
    expect OK $((leader % 3 + 1)) SET mascot Ferris
    echo "The value has survived the death of the leader."

    echo "The other nodes are killed too. Then all three start from their files."
    stop "${!pids[@]}"
    for id in 1 2 3; do start $id; done
    expect Ferris "$leader" GET mascot
}

show_transactions() {
    echo "Three new nodes and a coordinator start. Bob gets 8 coins, and Sue gets 1."
    for id in 1 2 3 4; do start $id; done
    begin
    expect OK 4 SET "$transaction" bob 8
    expect OK 4 SET "$transaction" sue 1
    expect OK 4 COMMIT "$transaction"

    echo "Bob pays 3 coins."
    begin
    expect 8 4 GET "$transaction" bob
    expect OK 4 SET "$transaction" bob 5
    kill_leader
    expect 1 4 GET "$transaction" sue
    expect OK 4 SET "$transaction" sue 4
    expect OK 4 COMMIT "$transaction"

    echo "The coordinator is killed, and a new one starts."
    stop 4
    start 4
    begin
    expect 5 4 GET "$transaction" bob
    expect 4 4 GET "$transaction" sue
    echo "The bank still has 9 coins."
}

command -v cargo >/dev/null || fail "cargo is missing; install Rust from https://rustup.rs"
command -v redis-cli >/dev/null || fail "redis-cli is missing; run 'sudo apt install redis-tools'"

data=$(mktemp -d)
trap 'stop "${!pids[@]}"; rm -rf "$data"' EXIT

program=my-$1
cargo build --quiet --target-dir target --package "$program"
choose_ports
"show_$1"
