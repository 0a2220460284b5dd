pragma circom 2.1.0;

include "../circuit/poseidon.circom";

// Proves that the user knows the password and the key behind a commitment.
template Login() {
    signal input commitment;
    signal input context;
    signal input password;
    signal input key;

    signal hash <== Poseidon(2)([password, key]);
    commitment === hash;

    // This constraint makes the context part of the proof. The compiler cannot remove a product.
    signal square <== context * context;
}

component main {public [commitment, context]} = Login();
