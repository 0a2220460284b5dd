pragma circom 2.1.0;

include "../circuit/poseidon.circom";
include "../membership/merkle.circom";

// Proves that the user owns one of the deposits, without showing which one.
template Withdraw(depth) {
    signal input root;
    signal input nullifier_hash;
    signal input context;
    signal input nullifier;
    signal input secret;
    signal input siblings[depth];
    signal input bits[depth];

    signal commitment <== Poseidon(2)([nullifier, secret]);
    signal computed_root <== Root(depth)(commitment, siblings, bits);
    root === computed_root;

    // The commitment contains the nullifier, so a note has only one nullifier hash.
    signal hash <== Poseidon(1)([nullifier]);
    nullifier_hash === hash;

    signal square <== context * context;
}

component main {public [root, nullifier_hash, context]} = Withdraw(3);
