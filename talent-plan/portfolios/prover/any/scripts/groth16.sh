# Proves the password circuit with this repository's Groth16, and lets snarkjs check the proof.
set -euo pipefail

cd "$(dirname "$0")/.."
top=$PWD
PATH="$top/node_modules/.bin:$PATH"
TIMEFORMAT="This took %1R seconds."

fail() {
    echo "error: $*" >&2
    exit 1
}

# expect_verdict PUBLIC.json TEXT
# The exit code of snarkjs is the same for a false proof and for a crash, so this checks its text.
expect_verdict() {
    local verdict
    verdict=$(snarkjs groth16 verify verification_key.json "$1" proof.json 2>&1) || true
    [[ $verdict == *"$2"* ]] || fail "expected '$2' for $1, but snarkjs printed: $verdict"
    echo "snarkjs: $2"
}

command -v cargo >/dev/null || fail "cargo is not installed; see https://rustup.rs"
command -v node >/dev/null || fail "node is not installed; install Node.js"
command -v snarkjs >/dev/null || fail "snarkjs is not installed; run 'npm install' in $top"

echo "Building the prover. The first time, this can take some minutes."
cargo build --quiet --package prover --target-dir target
prover="$top/target/debug/prover"
rm -rf target/demo
mkdir target/demo
cd target/demo

echo "1. My setup draws five secrets, and hides them in the keys of my password circuit."
echo "The keys are only for tests: their creator could have kept the secrets."
time "$prover" setup "$top/password/circuit.r1cs"

echo "2. My prover turns the witness into three points, and my verifier checks them."
time "$prover" prove "$top/password/circuit.r1cs" "$top/password/witness.wtns"

echo "3. snarkjs gets the verification key, the proof and these public inputs, but no password:"
cat public.json
expect_verdict public.json "OK!"

echo "4. Eve sends the same proof, but adds 1 to the last public input."
node --print '
    const inputs = require("./public.json");
    inputs.push(String(BigInt(inputs.pop()) + 1n));
    JSON.stringify(inputs, null, 2)' | tee changed.json
expect_verdict changed.json "Invalid proof"

echo "snarkjs accepts my proof, and refuses it for a changed input. The files are in target/demo."
