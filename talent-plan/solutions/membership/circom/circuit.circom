pragma circom 2.1.0;

include "../circuit/poseidon.circom";
include "merkle.circom";

// Proves that a member of the tree sends a message, without showing which member.
template Membership(depth) {
    signal input root;
    signal input nullifier;
    signal input scope;
    signal input message;
    signal input secret;
    signal input siblings[depth];
    signal input bits[depth];

    signal leaf <== Poseidon(1)([secret]);
    signal computed_root <== Root(depth)(leaf, siblings, bits);
    root === computed_root;

    // The leaf and the nullifier use the same secret, so a member has only one nullifier in each scope.
    signal hash <== Poseidon(2)([secret, scope]);
    nullifier === hash;

    signal square <== message * message;
}

component main {public [root, nullifier, scope, message]} = Membership(3);
