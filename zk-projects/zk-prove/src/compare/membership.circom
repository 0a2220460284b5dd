pragma circom 2.1.0;

// These files are in zk-projects/mixer-circom.
include "merkle.circom";
include "poseidon.circom";

// The statement `merkle`. Its input `signal` is `message` here, because Circom reserves that word.
template Membership(depth) {
    signal input root;
    signal input nullifier;
    signal input scope;
    signal input message;
    signal input secret;
    signal input position;
    signal input path[depth][3];

    signal leaf <== Poseidon(1)([secret]);
    signal computed_root <== Root(depth)(leaf, position, path);
    root === computed_root;

    signal computed_nullifier <== Poseidon(2)([secret, scope]);
    nullifier === computed_nullifier;

    // Bind the proof to the message.
    signal bound <== message * message;
}

component main {public [root, nullifier, scope, message]} = Membership(16);
