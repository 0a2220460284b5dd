pragma circom 2.1.0;

include "../vote/bits.circom";

template Xor() {
    signal input x[32];
    signal input y[32];
    signal output bits[32];

    for (var i = 0; i < 32; i++) {
        bits[i] <== x[i] + y[i] - 2 * x[i] * y[i];
    }
}

// Returns the word that has the bits of `one` where `selector` has a 1, and else those of `zero`.
template Choose() {
    signal input selector[32];
    signal input one[32];
    signal input zero[32];
    signal output word;

    signal bits[32];
    var sum = 0;
    for (var i = 0; i < 32; i++) {
        bits[i] <== zero[i] + selector[i] * (one[i] - zero[i]);
        sum += bits[i] * 2 ** i;
    }
    word <== sum;
}

// Returns the xor of three rotations to the right.
template Sigma(rotations) {
    signal input bits[32];
    signal output word;

    signal rotated[3][32];
    for (var k = 0; k < 3; k++) {
        for (var i = 0; i < 32; i++) {
            rotated[k][i] <== bits[(i + rotations[k]) % 32];
        }
    }
    signal result[32] <== Xor()(Xor()(rotated[0], rotated[1]), rotated[2]);
    var sum = 0;
    for (var i = 0; i < 32; i++) {
        sum += result[i] * 2 ** i;
    }
    word <== sum;
}

// Returns a sum of at most eight words, modulo 2^32.
template LowWord() {
    signal input sum;
    signal output word;

    signal bits[35] <== Bits(35)(sum);
    word <== sum - 2 ** 32 * (bits[32] + 2 * bits[33] + 4 * bits[34]);
}

// Proves the two new words of one round of SHA-256, with 582 products.
template Round() {
    signal input new_a;
    signal input new_e;
    signal input state[8];
    signal input word;

    signal bits[8][32];
    for (var i = 0; i < 8; i++) {
        bits[i] <== Bits(32)(state[i]);
    }
    _ <== Bits(32)(word);

    signal s0 <== Sigma([2, 13, 22])(bits[0]);
    signal s1 <== Sigma([6, 11, 25])(bits[4]);
    signal choice <== Choose()(bits[4], bits[5], bits[6]);
    // If a and b differ, c decides the majority.
    signal majority <== Choose()(Xor()(bits[0], bits[1]), bits[2], bits[0]);

    signal shared <== state[7] + s1 + choice + word;
    signal e <== LowWord()(shared + state[3]);
    new_e === e;
    signal a <== LowWord()(shared + s0 + majority);
    new_a === a;
}

component main {public [new_a, new_e]} = Round();
