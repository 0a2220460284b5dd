pragma circom 2.1.6;

// Uses each operator, and each kind of code that the patch rewrites.

function reversed(values) {
    var result[8];
    for (var i = 0; i < 8; i++) result[i] = values[7 - i];
    return result;
}

function factorial(n) {
    if (n == 0) return 1;
    return n * factorial(n - 1);
}

template Scale(factors, row) {
    signal input in;
    signal output out <== in * factors[row] + factors[7 - row];
}

template Language() {
    signal input a;
    signal input b;
    signal output out[36];

    var divisor = b == 0 ? 1 : b;
    var arithmetic[8] = [a + b, a - b, a * b, a / b, a ** b, a \ divisor, a % divisor, -a];
    var bits[8] = [a << b, a >> b, a & b, a | b, a ^ b, ~a, a && b, a || b];
    var order[8] = [a == b, a != b, a < b, a <= b, a > b, a >= b, !a, factorial(a % 60)];

    var table[3][8] = [arithmetic, bits, order];
    table[0] = reversed(table[0]);
    for (var i = 0; i < 24; i++) out[i] <-- table[i \ 8][i % 8];

    // These components have different types, so the generator calls them through its table.
    component scales[8];
    for (var i = 0; i < 8; i++) {
        scales[i] = Scale([3, -1, 2 ** 31, 2 ** 200, 0, 3, -(2 ** 31), 7], i);
        scales[i].in <== out[i];
        out[24 + i] <== scales[i].out;
    }

    var unset[10];
    unset[b % 4] = a;
    for (var i = 0; i < 4; i++) out[32 + i] <-- unset[i];
}

component main = Language();
