# Copies the password circuit of your applications, and the witness of its example input, to the
# directory `password`.
set -euo pipefail

if [ ! -f "${1:-}/password/input.json" ]; then
    echo "error: name the repository of your password circuit, as in: bash import.sh ../my-applications" >&2
    exit 2
fi
applications=$(realpath "$1")
destination="$(realpath "$(dirname "$0")")/password"

# That repository knows how to build its circuits, in Rust and in Circom.
source "$applications/scripts/common.sh"
need_lesson password
if [ -f "$applications/password/circuit.circom" ]; then
    need_tools zk-prove
fi
enter_new_directory export
run_circuit password "$applications/password/input.json"

mkdir -p "$destination"
cp circuit.r1cs witness.wtns "$destination"
echo "Wrote password/circuit.r1cs and password/witness.wtns. Commit both, so that each clone can run the demo."
echo "The witness contains the password and the key of input.json: use only example values there."
