pragma circom 2.1.0;

include "../circuit/poseidon.circom";
include "../membership/merkle.circom";
include "bits.circom";

// Computes a power from the bits of its exponent, by squaring and multiplying.
template Power(count) {
    signal input base;
    signal input exponent[count];
    signal output power;

    signal results[count + 1];
    signal squares[count];
    signal factors[count];
    results[count] <== 1;
    for (var i = count - 1; i >= 0; i--) {
        squares[i] <== results[i + 1] * results[i + 1];
        factors[i] <== 1 + exponent[i] * (base - 1);
        results[i] <== squares[i] * factors[i];
    }
    power <== results[0];
}

// Proves that a member has encrypted 0 or 1, without showing the member or the vote.
template Ballot(depth) {
    signal input root;
    signal input nullifier;
    signal input scope;
    signal input key;
    signal input ephemeral;
    signal input masked;
    signal input secret;
    signal input siblings[depth];
    signal input bits[depth];
    signal input vote;
    signal input randomness;

    signal computed_root <== Root(depth)(Poseidon(1)([secret]), siblings, bits);
    root === computed_root;
    signal hash <== Poseidon(2)([secret, scope]);
    nullifier === hash;

    vote * (vote - 1) === 0;

    // Both powers use the same bits. Otherwise the mask would not cancel in the total.
    signal exponent[32] <== Bits(32)(randomness);
    signal power <== Power(32)(5, exponent);
    ephemeral === power;
    signal mask <== Power(32)(key, exponent);
    masked === mask * (1 + 4 * vote);
}

component main {public [root, nullifier, scope, key, ephemeral, masked]} = Ballot(3);
