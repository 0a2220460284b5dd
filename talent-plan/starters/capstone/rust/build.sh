# Builds the three parts of your rollup: the circuit, the operator and the contract.
source "$(dirname "$0")/../scripts/common.sh"
cd "$top/capstone"

build_circuit rollup
cargo build --quiet --target-dir ../target
bash ../scripts/solc.sh
