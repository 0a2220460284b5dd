pragma circom 2.1.0;

include "merkle.circom";
include "poseidon.circom";

// The statement of ../mixer/src/statement.rs, which says who could attack and how each line prevents it.

template Withdraw(depth) {
    signal input root;
    signal input nullifier_hash;
    signal input context;
    signal input nullifier;
    signal input secret;
    signal input position;
    signal input path[depth][3];

    signal hash_of_nullifier <== Poseidon(1)([nullifier]);
    nullifier_hash === hash_of_nullifier;

    signal commitment <== Poseidon(2)([nullifier, secret]);
    signal computed_root <== Root(depth)(commitment, position, path);
    root === computed_root;

    // A witness for one context must be none for another, whoever makes the key.
    signal bound <== context * context;
}

component main {public [root, nullifier_hash, context]} = Withdraw(10);
