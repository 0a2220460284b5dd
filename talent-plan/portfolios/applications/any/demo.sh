#!/usr/bin/env bash
# Shows each finished application on a local chain. `bash demo.sh vote` shows only that one.
set -euo pipefail
cd "$(dirname "$0")"
# shellcheck source-path=SCRIPTDIR
source scripts/lessons.sh

is_chosen=$(($# > 0))

show() {
    if [[ $1 == mixer-contract ]]; then
        bash mixer-contract/demo.sh
    elif [[ $1 != capstone ]]; then
        bash prove.sh "$1"
    elif ((is_chosen)); then
        bash capstone/settle.sh
    else
        echo "Settling a batch with a recursive proof takes minutes: bash demo.sh capstone"
    fi
}

mapfile -t lessons < <(
    for name in password membership mixer mixer-contract vote budget token rollup login capstone; do
        finished "$name" "$name"
    done
)
show_lessons "$@"
