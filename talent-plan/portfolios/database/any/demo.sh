#!/usr/bin/env bash
# Shows what each finished lesson has added. `bash demo.sh 3 4` shows only these lessons.
set -euo pipefail
cd "$(dirname "$0")"
# shellcheck source-path=SCRIPTDIR
source scripts/lessons.sh

show() {
    case $1 in
        library) show_stage library torn-batch ;;
        bitcask) show_stage bitcask bit-rot ;;
        [23][a-d] | percolator)
            echo "The last events of a simulated run:"
            with_lesson story "$1" --mine | tail -n 12
            ;;
        cluster | transactions) bash scripts/cluster.sh "$1" ;;
        *) bash scripts/store.sh "$1" ;;
    esac
}

only_in_rust=()
if [[ $(setting store language) == rust ]]; then only_in_rust=(library bitcask); fi

mapfile -t lessons < <(
    finished store 1 2 3 4 5 "${only_in_rust[@]}" metrics
    finished raft 2a 2b 2c 2d 3a 3b
    for lab in percolator cluster transactions; do finished "$lab" "$lab"; done
)
show_lessons "$@"
