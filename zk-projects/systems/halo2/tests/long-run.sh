#!/bin/sh
# Creates the proofs in tests/stored/aggregation and tests/stored/recursion again, attacks both
# circuits, and records their digests. A stopped run continues in the same directory.
# After a change of a circuit, use a new directory. For tests/stored/rollup, see all/rollup.rs.
set -eu
mkdir -p "${1:?usage: long-run.sh DIRECTORY}"
work=$(cd "$1" && pwd)
cd "$(dirname "$0")"

halo2() { cargo run --quiet --release -p zk-prove-halo2 -- "$@"; }
attacks() { cargo run --quiet --release -p zk-prove-halo2 --example attacks -- "$@"; }
tests() { cargo test --release -p zk-prove-halo2 --test all -- --include-ignored "$@"; }

# The keys and proofs of a stopped run are kept, so they must belong to the same circuits.
(export KEYPROOF_RECORD_CIRCUITS="$work/circuits-now" && tests digests::aggregation digests::recursion)
[ -d "$work/aggregation" ] || cp -R "$work/circuits-now/." "$work/circuits"
if ! diff -r "$work/circuits" "$work/circuits-now"; then
    echo "$work contains a run for other circuits: choose a new directory" >&2
    exit 1
fi

attacks aggregation
halo2 aggregation demo --proofs 4 --out "$work/aggregation"
[ -f "$work/aggregation/forged/proof.json" ] || attacks forge-aggregate "$work/aggregation"

halo2 recursion setup --out "$work/recursion/keys"
halo2 recursion prove --keys "$work/recursion/keys" --out "$work/recursion" 5 7 30
[ -f "$work/recursion/forged/proof.json" ] || attacks forge-step "$work/recursion"

for kind in aggregation recursion; do
    mkdir -p "stored/$kind/keys"
    cp "$work/$kind/keys/key.json" "stored/$kind/keys"
    cp -R "$work/$kind/forged" "stored/$kind"
done
cp -R "$work/aggregation/all" stored/aggregation
cp -R "$work"/recursion/step-[123] stored/recursion

attacks recursion
tests stored::

# Record the circuits only after they have withstood all attacks.
cp -R "$work/circuits/." stored
