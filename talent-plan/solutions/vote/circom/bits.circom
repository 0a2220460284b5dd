pragma circom 2.1.0;

// Returns the bits of `number`, lowest first, and requires that it is below 2^count.
template Bits(count) {
    signal input number;
    signal output bits[count];

    var sum = 0;
    for (var i = 0; i < count; i++) {
        bits[i] <-- (number >> i) & 1;
        bits[i] * (bits[i] - 1) === 0;
        sum += bits[i] * 2 ** i;
    }
    sum === number;
}
