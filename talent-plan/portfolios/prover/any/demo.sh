#!/usr/bin/env bash
# Shows what each finished lesson has added. `bash demo.sh groth16` shows only that lesson.
set -euo pipefail
cd "$(dirname "$0")"
# shellcheck source-path=SCRIPTDIR
source scripts/lessons.sh

show_groth16() {
    if [[ -f password/circuit.r1cs ]]; then
        bash scripts/groth16.sh
    else
        show_stage groth16 large
        echo "To prove a circuit for snarkjs, run 'bash import.sh ../my-applications' first."
    fi
}

show() {
    case $1 in
        proofs) show_stage proofs is-zero ;;
        kzg) show_stage kzg verify ;;
        halo2) show_stage halo2 prove ;;
        accumulator) show_stage accumulator chain ;;
        fiat-shamir) show_stage fiat-shamir repair ;;
        groth16) show_groth16 ;;
        plonk) show_stage plonk wiring ;;
        fri) show_stage fri degree ;;
    esac
}

mapfile -t lessons < <(
    finished pairing proofs kzg accumulator groth16
    finished halo2 halo2
    finished protocols fiat-shamir plonk fri
)
show_lessons "$@"
