#!/usr/bin/env bash
# Deploys the contract on a temporary anvil node, mints two tokens, and tries five attacks.
set -euo pipefail
cd "$(dirname "$0")"

members=${1:-100}
if [[ ! $members =~ ^[1-9][0-9]*$ ]] || ((members < 4)); then
    echo "Usage: ./demo.sh [MEMBERS], with at least 4 members" >&2
    exit 2
fi
for program in zk-prove anvil cast forge; do
    command -v $program > /dev/null || { echo "$program is not in PATH: see README.md" >&2; exit 1; }
done

work=$(mktemp -d)
list=$work/members.txt
trap 'kill $(jobs -p) 2> /dev/null || true; rm -rf "$work"' EXIT

# prove MEMBER RECIPIENT: prints the proof and the nullifier.
prove() {
    zk-prove merkle prove --secret "$work/$1.secret" --list "$list" --out "$work/proof" \
        --root "$(cast call "$nft" 'root()')" --scope "$(cast call "$nft" 'scope()')" --signal "$2"
}

# mint SENDER "PROOF NULLIFIER" RECIPIENT
mint() {
    local proof nullifier
    read -r proof nullifier <<< "$2"
    cast send --unlocked --from "$1" "$nft" 'mint(bytes,uint256,address)' "$proof" "$nullifier" "$3" > /dev/null
}

# set_root SENDER
set_root() {
    cast send --unlocked --from "$1" "$nft" 'setRoot(uint256)' "$(zk-prove merkle root --list "$list")" > /dev/null
}

# assert_owner TOKEN ADDRESS
assert_owner() {
    test "$(cast call "$nft" 'ownerOf(uint256)(address)' "$1")" = "$2"
}

# assert_rejected ATTACK ERROR COMMAND...: the command must revert with this Solidity error.
assert_rejected() {
    local output
    if output=$("${@:3}" 2>&1) || [[ $output != *"$(cast sig "$2")"* ]]; then
        echo "FAILED: $1 did not revert with $2. $output" >&2
        exit 1
    fi
    echo "Rejected: $1."
}

# Create a development key, unless you have imported one, and its verifier contract.
[[ -d keys ]] || zk-prove setup merkle
zk-prove export solidity merkle > src/Verifier.sol

# Start a node on a free port. Your own node and accounts are never used.
unset CHAIN "${!ETH_@}"
anvil --host 127.0.0.1 --port 0 --auto-impersonate > "$work/anvil.log" &
until address=$(grep -so '127\.0\.0\.1:[0-9]*' "$work/anvil.log"); do
    kill -0 $!
    sleep 0.1
done
export ETH_RPC_URL=http://$address

owner=0x1111111111111111111111111111111111111111
relayer=0x2222222222222222222222222222222222222222
thief=0x3333333333333333333333333333333333333333
ann_wallet=0x4444444444444444444444444444444444444444
ben_wallet=0x5555555555555555555555555555555555555555
cy_wallet=0x6666666666666666666666666666666666666666
for account in $owner $relayer $thief; do
    cast rpc anvil_setBalance $account "$(cast to-wei 100 | cast to-hex)" > /dev/null
done

# Each member keeps a secret, and gives the owner its leaf. Random numbers stand in for the other members.
for name in ann ben cy; do
    zk-prove merkle new-identity --secret "$work/$name.secret" > "$work/$name.leaf"
done
cat "$work"/*.leaf > "$list"
node -e "for (let i = 3; i < $members; i++) console.log('0x' + require('crypto').randomBytes(31).toString('hex'))" >> "$list"

nft=$(forge create src/AllowlistMint.sol:AllowlistMint --unlocked --from $owner --broadcast \
    --constructor-args $owner "$(zk-prove merkle root --list "$list")" | awk '/Deployed to/ { print $3 }')
echo "Deployed an allowlist of $members members."

# The thief sees Ann's proof before it is in a block, and sends it first.
ann_proof=$(prove ann $ann_wallet)
assert_rejected "a proof stolen from the mempool" 'ProofRejected()' mint $thief "$ann_proof" $thief

mint $relayer "$ann_proof" $ann_wallet
assert_owner 1 $ann_wallet
echo "Ann minted token 1."
assert_rejected "a replayed proof" 'AlreadyMinted()' mint $thief "$ann_proof" $ann_wallet

# The owner removes Ben, who has already created his proof.
ben_proof=$(prove ben $ben_wallet)
grep -vxFf "$work/ben.leaf" "$list" > "$list.new"
mv "$list.new" "$list"
assert_rejected "a root from another account" 'OwnableUnauthorizedAccount(address)' set_root $thief
set_root $owner
echo "The owner removed Ben."

assert_rejected "a removed member" 'ProofRejected()' mint $relayer "$ben_proof" $ben_wallet
assert_rejected "a second mint under the new root" 'AlreadyMinted()' mint $relayer "$(prove ann $thief)" $thief

mint $relayer "$(prove cy $cy_wallet)" $cy_wallet
assert_owner 2 $cy_wallet
echo "Cy minted token 2."
