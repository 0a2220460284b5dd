# Proves a circuit, deploys its verifier on a local chain, and lets that contract check the proof.
source "$(dirname "$0")/scripts/common.sh"

name=$(basename "${1:-.}")
[ -f "$top/$name/input.json" ] ||
    fail "name a circuit that you have started, as in: bash prove.sh password [INPUT.json]"
input=$(realpath -e "${2:-$top/$name/input.json}")
need_tools zk-prove anvil
need_lesson "$name"
enter_new_directory "$name"

echo "1. The circuit $name computes its constraints, and the witness of the input."
run_circuit "$name" "$input"

echo "2. The setup creates keys. They are only for tests: their creator could forge proofs."
zk-prove setup circuit.r1cs

echo "3. The prover turns the witness into a proof."
TIMEFORMAT="This took %1R seconds."
time zk-prove prove circuit.r1cs --wtns witness.wtns

echo "4. The verifier becomes a contract on anvil."
start_anvil
zk-prove deploy --unlocked --broadcast --json >deployment.json
verifier=$(sed -n 's/.*"verifier": *"\([^"]*\)".*/\1/p' deployment.json)

echo "5. The contract checks the proof."
zk-prove verify --contract "$verifier"

echo "The contract $verifier accepts the proof of $name. The files are in target/runs/$name."
