# Runs the mixer on a local chain: your contract, with a real proof of your circuit.
source "$(dirname "$0")/../scripts/common.sh"
need_tools node solcjs anvil cast zk-prove
need_lesson mixer
enter_new_directory mixer-contract

project="$top/mixer-contract"
amount=$(cast to-wei 1)
fee=$(cast to-wei 0.01)
recipient=0x1111111111111111111111111111111111111111
relayer=0x2222222222222222222222222222222222222222
eve=0x3333333333333333333333333333333333333333

wallet() {
    node "$project/wallet/wallet.mjs" "$@"
}

# withdraw RECIPIENT
withdraw() {
    cast send --unlocked "$mixer" \
        'withdraw((uint256[2],uint256[2][2],uint256[2]),uint256,uint256,address,address,uint256)' \
        "$proof" "$root" "$nullifier_hash" "$1" "$relayer" "$fee" >>transactions.log
}

# expect_refusal RECIPIENT
expect_refusal() {
    if withdraw "$1" 2>refusal.log; then
        fail "the mixer has accepted this withdrawal"
    fi
    grep -q 'execution reverted' refusal.log || fail "$(cat refusal.log)"
    echo "   The mixer refuses: $(grep -o -m 1 'execution reverted[^,]*' refusal.log)"
}

# expect_balance NAME ADDRESS WEI
expect_balance() {
    local balance
    balance=$(cast balance "$2")
    [ "$balance" = "$3" ] || fail "the $1 has $balance wei instead of $3"
    echo "   The $1 has $(cast from-wei "$balance" | sed 's/\.\?0*$//') ether."
}

echo "1. The circuit gets keys for tests, and a verifier in Solidity."
run_circuit mixer "$top/mixer/input.json"
order=$(sed -n '1,3s/.*,main\.//p' circuit.sym | xargs)
[ "$order" = "root nullifier_hash context" ] ||
    fail "the circuit's public inputs are '$order'; declare them as 'root nullifier_hash context'"
zk-prove setup circuit.r1cs >setup.log
zk-prove export solidity circuit.r1cs --abi snarkjs >Verifier.sol

echo "2. The verifier and the mixer are deployed on anvil."
(cd "$project" && bash ../scripts/solc.sh)
bash "$top/scripts/solc.sh"
start_anvil
verifier=$(deploy target/Groth16Verifier.bin)
settings=$(cast abi-encode 'constructor(address,uint256,uint256)' "$verifier" "$amount" 3)
mixer=$(deploy "$project/target/Mixer.bin" "$settings")

echo "3. Three users deposit 1 ether each."
for user in Ann Ben Cleo; do
    commitment=$(wallet note "$user.note")
    cast send --unlocked --value "$amount" "$mixer" 'deposit(uint256)' "$commitment" >>transactions.log
    echo "   $user publishes the commitment ${commitment:0:12}..."
done

echo "4. Ben reads all deposits from the chain, and proves that one of them is his."
cast logs --json --from-block 0 --address "$mixer" 'Deposit(uint256,uint256)' >deposits.json
context=$(cast call "$mixer" 'context(address,address,uint256)' "$recipient" "$relayer" "$fee")
(umask 077 && wallet input Ben.note deposits.json "$context" >input.json)
run_circuit mixer input.json
zk-prove prove circuit.r1cs --wtns witness.wtns >prove.log
read -r proof root nullifier_hash < <(wallet arguments proof)
echo "   He publishes the nullifier hash ${nullifier_hash:0:12}..., but not his commitment."

echo "5. Eve copies the proof, and sends it first, with her own address."
expect_refusal "$eve"

echo "6. Ben's withdrawal arrives."
withdraw "$recipient"
expect_balance recipient "$recipient" $((amount - fee))
expect_balance relayer "$relayer" "$fee"

echo "7. Ben sends it again."
expect_refusal "$recipient"
expect_balance mixer "$mixer" $((2 * amount))

echo "The mixer has paid exactly once. The files are in target/runs/mixer-contract."
