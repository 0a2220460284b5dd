pragma circom 2.1.0;

include "../circuit/poseidon.circom";
include "../membership/merkle.circom";
include "../vote/bits.circom";

template Leaf() {
    signal input owner;
    signal input balance;
    signal input nonce;
    signal output leaf <== Poseidon(2)([owner, Poseidon(2)([balance, nonce])]);
}

// Requires that an account is below `root`. Returns the root after `change` is added to its balance, and `step` to its nonce.
template Update(depth, step) {
    signal input root;
    signal input number;
    signal input owner;
    signal input balance;
    signal input nonce;
    signal input siblings[depth];
    signal input change;
    signal output new_root;

    // Both roots use the same path, so no other account can change.
    signal position[depth] <== Bits(depth)(number);
    signal computed_root <== Root(depth)(Leaf()(owner, balance, nonce), siblings, position);
    root === computed_root;

    // This refuses both an overdraft and an overflow.
    _ <== Bits(32)(balance + change);
    new_root <== Root(depth)(Leaf()(owner, balance + change, nonce + step), siblings, position);
}

// Proves that one valid transfer leads from the old root to the new one.
template Transfer(depth) {
    signal input old_root;
    signal input new_root;
    signal input sender;
    signal input receiver;
    signal input amount;
    signal input secret;
    signal input sender_balance;
    signal input sender_nonce;
    signal input sender_siblings[depth];
    signal input receiver_owner;
    signal input receiver_balance;
    signal input receiver_nonce;
    signal input receiver_siblings[depth];

    // A negative amount would take money from the receiver.
    _ <== Bits(32)(amount);

    signal owner <== Poseidon(1)([secret]);
    signal middle_root <== Update(depth, 1)(old_root, sender, owner, sender_balance, sender_nonce, sender_siblings, -amount);
    signal last_root <== Update(depth, 0)(middle_root, receiver, receiver_owner, receiver_balance, receiver_nonce, receiver_siblings, amount);
    new_root === last_root;
}

component main {public [old_root, new_root, sender, receiver, amount]} = Transfer(2);
