pragma circom 2.1.0;

include "../circuit/poseidon.circom";
include "../membership/merkle.circom";
include "../vote/bits.circom";

// Computes the commitment to a note.
template Note() {
    signal input amount;
    signal input owner;
    signal input blinding;
    signal output commitment;

    commitment <== Poseidon(2)([Poseidon(2)([amount, owner]), blinding]);
}

// Proves that one note becomes two with the same total, without showing amounts or owners.
template Transfer(depth) {
    signal input root;
    signal input nullifier;
    signal input payment;
    signal input change;
    signal input secret;
    signal input amount;
    signal input paid;
    signal input kept;
    signal input recipient;
    signal input blindings[3];
    signal input siblings[depth];
    signal input bits[depth];

    signal owner <== Poseidon(1)([secret]);
    signal spent <== Note()(amount, owner, blindings[0]);
    signal computed_root <== Root(depth)(spent, siblings, bits);
    root === computed_root;
    signal hash <== Poseidon(2)([secret, spent]);
    nullifier === hash;

    signal first <== Note()(paid, recipient, blindings[1]);
    payment === first;
    signal second <== Note()(kept, owner, blindings[2]);
    change === second;

    // With both range checks, the sum cannot wrap around.
    paid + kept === amount;
    _ <== Bits(32)(paid);
    _ <== Bits(32)(kept);
}

component main {public [root, nullifier, payment, change]} = Transfer(3);
