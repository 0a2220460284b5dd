pragma circom 2.1.0;

// `Poseidon(1)([a])` is the hash of one number, and `Poseidon(2)([a, b])` is the hash of two numbers.
include "../circuit/poseidon.circom";

template Login() {
    signal input commitment;
}

// The inputs in this list are public. All other inputs are private.
component main {public [commitment]} = Login();
