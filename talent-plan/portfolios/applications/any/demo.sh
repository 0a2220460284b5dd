# Shows the applications on a local chain.
source "$(dirname "$0")/scripts/common.sh"

# A repository that began with a later lesson has no password circuit.
if grep -qs '^stage = "done"' "$top/password/lesson.toml"; then
    echo "== A contract checks a password that it never sees"
    bash "$top/prove.sh" password
    echo
fi

echo "== The mixer pays a deposit, without learning which one"
need_lesson mixer-contract
bash "$top/mixer-contract/demo.sh"
