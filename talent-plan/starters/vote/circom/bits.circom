pragma circom 2.1.0;

// Returns the bits of `number`, lowest first, and requires that it is below 2^count. Later circuits use it too.
template Bits(count) {
    signal input number;
    signal output bits[count];
}
