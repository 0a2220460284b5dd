#!/usr/bin/env bash
# Runs the rollup with recursive proofs on anvil, from the deposits to a withdrawal.
#
# Usage: capstone.sh [BATCHES [PTAU]]
#
# Needs `cargo xtask install` and `npm ci --prefix smart-contracts`. With powers of tau, Ann also
# checks the verifier. ../aggregation.md lists the costs.
set -euo pipefail
batches=${1:-2}
ptau=(${2:+--ptau "$(realpath "$2")"})
root=$(cd "$(dirname "$0")/../../.." && pwd)
PATH=$root/target/bin:$root/smart-contracts/node_modules/.bin:$PATH

work=$(mktemp -d)
trap 'kill $(jobs -p) 2> /dev/null; wait; rm -r "$work"' EXIT
cd "$work"
export XDG_STATE_HOME=$work/state

# Prints the first address in the log of the server that was started last.
address_in() {
    until grep -som 1 '127.0.0.1:[0-9]*' "$1"; do
        kill -0 $! || { cat "$1" >&2; exit 1; }
        sleep 0.1
    done
}

anvil --port 0 --block-time 1 --slots-in-an-epoch 1 > anvil.log &
ETH_RPC_URL=http://$(address_in anvil.log)
export ETH_RPC_URL
read -r olga ann ben _ <<< "$(cast rpc eth_accounts | tr '[",]' ' ')"

# by NAME COMMAND...: runs a command of the rollup with this person's directory and account.
by() { zk-prove rollup "${@:2}" --dir "$1" --unlocked --from "${!1}"; }

time by olga deploy --aggregate "$batches" "${ptau[@]}" --broadcast
time by ann attach rollup-deployment "${ptau[@]}"
by ben attach rollup-deployment

# The operator waits until all batches are full.
zk-prove rollup run --collect 1h --listen 127.0.0.1:0 --dir olga --unlocked --from "$olga" 2> >(tee operator.log >&2) &
operator=http://$(address_in operator.log)

by ann deposit --wallet ann.wallet 5
by ben deposit --wallet ben.wallet 1
for number in $(seq $((2 * batches - 3))); do
    by ann send --wallet ann.wallet --to "$(zk-prove rollup address --wallet ben.wallet)" "0.$number" --operator "$operator"
done
by ben send --wallet ben.wallet --to outside 0.5 --operator "$operator"

time by ben balance --wallet ben.wallet --wait --timeout 7200
by ben withdraw | grep 'paid you 0.5 ether'
by ann show
