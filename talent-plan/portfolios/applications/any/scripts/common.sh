# Functions for the scripts of this repository. Load them with `source`.
set -euo pipefail
shopt -s inherit_errexit

top=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
PATH="$top/node_modules/.bin:$PATH"

# Your settings for a real chain must not reach these scripts.
unset CHAIN "${!ETH_@}" "${!ZK_PROVE_@}"

fail() {
    echo "error: $*" >&2
    exit 1
}

# need_tools PROGRAM...
need_tools() {
    local tool remedy
    for tool in "$@"; do
        case $tool in
            node) remedy="install Node.js" ;;
            zk-prove) remedy="run 'cargo xtask install' in a clone of keyproof, and then the line that it prints" ;;
            *) remedy="run 'npm install' in $top" ;;
        esac
        command -v "$tool" >/dev/null || fail "$tool is not installed; $remedy"
    done
}

# need_lesson NAME
need_lesson() {
    grep -qs '^stage = "done"' "$top/$1/lesson.toml" ||
        fail "lesson $1 is not finished; run 'lesson start $1', and then 'lesson'"
}

# Starts an empty chain on a free port, until the script ends. `cast` and `zk-prove` find it and
# a rich account in the environment. Its log is anvil.log in the current directory.
start_anvil() {
    : >anvil.log
    anvil --host 127.0.0.1 --port 0 >>anvil.log 2>&1 &
    anvil_id=$!
    trap 'kill "$anvil_id"' EXIT

    until grep -q '^Listening on' anvil.log; do
        kill -0 "$anvil_id" || fail "anvil did not start; see $PWD/anvil.log"
        sleep 0.1
    done

    ETH_RPC_URL="http://$(sed -n 's/^Listening on //p' anvil.log)"
    export ETH_RPC_URL ETH_FROM=0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266 NO_PROXY=127.0.0.1
}

# deploy FILE.bin [ENCODED_ARGUMENTS]
# Deploys a compiled contract, and prints its address.
deploy() {
    local arguments=${2:-}
    cast send --unlocked --create "0x$(cat "$1")${arguments#0x}" | awk '$1 == "contractAddress" { print $2 }'
}

# build_circuit NAME
build_circuit() {
    if [ -f "$top/$1/circuit.circom" ]; then
        (cd "$top/$1" && sh ../circuit/compile.sh)
    else
        (cd "$top/$1" && cargo build --quiet --target-dir ../target)
    fi
}

# run_circuit NAME INPUT.json
# Builds a circuit, and writes circuit.r1cs, circuit.sym and witness.wtns to the current directory.
run_circuit() {
    local project="$top/$1" answer
    local remedy="'lesson input $1' computes the public values that fit your private ones"
    build_circuit "$1"

    if [ -f "$project/circuit.circom" ]; then
        cp "$project"/target/circuit.{r1cs,sym} .
        zk-prove wtns calculate "$project/target/circuit_js/circuit.wasm" "$2" witness.wtns >/dev/null ||
            fail "the circuit $1 does not accept $2; $remedy"
    else
        # The program reads one input in each line.
        answer=$(tr -d '\n' <"$2" | "$top/target/debug/$1")
        [ "$answer" = '{"accepted":true}' ] || fail "the circuit $1 does not accept $2: $answer; $remedy"
    fi
}

# enter_new_directory NAME
# Empties target/runs/NAME, and makes it the current directory.
enter_new_directory() {
    rm -rf "$top/target/runs/$1"
    mkdir -p "$top/target/runs/$1"
    cd "$top/target/runs/$1"
}
