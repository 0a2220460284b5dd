pragma circom 2.1.0;

include "../circuit/poseidon.circom";
include "../membership/merkle.circom";
include "../vote/bits.circom";

// Requires that bit number `element` of the bits of `set` is 1.
template InSet(count) {
    signal input element;
    signal input set;

    signal bits[count] <== Bits(count)(set);
    signal factors[count];
    signal products[count + 1];
    products[0] <== 1;
    for (var i = 0; i < count; i++) {
        // The factor is `element - i` if the bit is set, and 1 otherwise.
        factors[i] <== 1 + bits[i] * (element - i - 1);
        products[i + 1] <== products[i] * factors[i];
    }
    products[count] === 0;
}

// Proves that a credential shows an early birth and an allowed region, without showing either.
template Login(depth) {
    signal input root;
    signal input limit;
    signal input regions;
    signal input scope;
    signal input nullifier;
    signal input context;
    signal input secret;
    signal input birth;
    signal input region;
    signal input salt;
    signal input siblings[depth];
    signal input bits[depth];

    signal leaf <== Poseidon(4)([Poseidon(1)([secret]), birth, region, salt]);
    signal computed_root <== Root(depth)(leaf, siblings, bits);
    root === computed_root;

    // Without the first check, a huge number would count as a birth before day 0.
    _ <== Bits(16)(birth);
    _ <== Bits(16)(limit - birth);
    InSet(8)(region, regions);

    signal hash <== Poseidon(2)([secret, scope]);
    nullifier === hash;
    signal square <== context * context;
}

component main {public [root, limit, regions, scope, nullifier, context]} = Login(3);
