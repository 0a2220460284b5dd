# Settles the batch of example.jsonl on a local chain, with a real aggregate. The first run takes
# minutes. Later runs reuse the keys and the proofs in target/aggregates.
source "$(dirname "$0")/../scripts/common.sh"

SETTLE='settle((uint256,uint256,uint256,uint256,uint256)[2],bytes)'

# query FILE EXPRESSION
# Prints a JavaScript expression, in which `json` is the content of the file.
query() {
    node --print "const json = JSON.parse(fs.readFileSync(0)); $2" <"$1"
}

# fingerprint FILE
fingerprint() {
    sha256sum "$1" | cut -c 1-16
}

# must_refuse DESCRIPTION BATCH PROOF
must_refuse() {
    if cast send --unlocked "$rollup" "$SETTLE" "$2" "$3" &>refusal.log; then
        fail "your contract has accepted $1"
    fi
    grep -q 'execution reverted' refusal.log || fail "cannot send $1: $(cat refusal.log)"
    echo "   Refused: $1."
}

need_tools zk-prove node solcjs anvil cast
need_lesson rollup
need_lesson capstone
bash "$top/capstone/build.sh"
enter_new_directory capstone

echo "1. Your operator executes the transfers, and prepares a batch."
"$top/target/debug/capstone" <"$top/capstone/example.jsonl" >answers.jsonl
head -n 1 answers.jsonl >start.json
tail -n 1 answers.jsonl >batch.json
first_root=$(query start.json json.root)
[ "$(query batch.json 'json.batch?.[0].old_root')" = "$first_root" ] ||
    fail "example.jsonl needs two valid transfers, and next_batch only at its end; see $PWD/answers.jsonl"

echo "2. Your circuit computes a witness for each transfer."
for index in 0 1; do
    query batch.json "JSON.stringify(json.batch[$index])" >input.json
    query input.json '`   Account ${json.sender} pays ${json.amount} to account ${json.receiver}.`'
    run_circuit rollup input.json
    mv witness.wtns "$index.wtns"
done

echo "3. The setup creates keys. They are only for tests: their creator could forge proofs."
cache="$top/target/aggregates/$(fingerprint circuit.r1cs)"
zk-prove halo2 r1cs setup circuit.r1cs --proofs 2 --out "$cache/keys" --json >setup.json
query setup.json 'json.creation_code.slice(2)' >Halo2Verifier.bin

echo "4. The aggregator proves each witness, and then proves that it has verified both proofs."
aggregate="$cache/$(fingerprint batch.json)"
zk-prove halo2 r1cs prove --keys "$cache/keys" --out "$aggregate" 0.wtns 1.wtns >prove.log
proof=$(query "$aggregate/proof.json" json.proof)
first=$(query "$aggregate/public.json" 'json.slice(0, 5).join()')
second=$(query "$aggregate/public.json" 'json.slice(5).join()')
batch="[($first),($second)]"

echo "5. The verifier and your contract are deployed on anvil."
start_anvil
verifier=$(deploy Halo2Verifier.bin)
arguments=$(cast abi-encode 'constructor(address,uint256)' "$verifier" "$first_root")
rollup=$(deploy "$top/capstone/target/Rollup.bin" "$arguments")

echo "6. Eve tries to cheat."
changed=$(query "$aggregate/public.json" '[...json.slice(5, 9), Number(json[9]) + 1].join()')
must_refuse "a higher amount" "[($first),($changed)]" "$proof"
# The proof ends with two points of 128 digits each. Eve swaps them.
must_refuse "a forged proof" "$batch" "${proof:0:-256}${proof: -128}${proof: -256:128}"

echo "7. One transaction settles the batch."
cast send --unlocked --json "$rollup" "$SETTLE" "$batch" "$proof" >receipt.json
root=$(cast call "$rollup" 'root()' | cast to-dec)
[ "$root" = "$(query batch.json 'json.batch[1].new_root')" ] ||
    fail "your contract has the root $root, which is not the last root of the batch"
must_refuse "the same batch again" "$batch" "$proof"

gas=$(cast to-dec "$(query receipt.json json.gasUsed)")
echo "Settled 2 transfers with one proof of $((${#proof} / 2 - 1)) bytes, for $gas gas."
