pragma circom 2.1.0;

include "bits.circom";

// Requires that `power` is x^5.
template FifthPower() {
    signal input x, power;

    signal square <== x * x;
    signal fourth <-- square * square;
    power === fourth * x;
}

// Requires that `left` and `right` are `node` and `sibling` if `bit` is 0, and swapped if it is 1.
template Order() {
    signal input node, sibling, bit, left, right;

    left === node + bit * (sibling - node);
    right === node + sibling - left;
}

// Requires that `slope` is that of the line through two different points of the curve y = x^2.
template Slope() {
    signal input x1, x2, slope;

    signal y1 <== x1 * x1;
    signal y2 <== x2 * x2;
    slope * (x2 - x1) === y2 - y1;
}

// Requires that `remaining` is left after a payment. All amounts are 0 to 2^16 - 1.
template Payment() {
    signal input balance, amount, remaining;

    _ <== Bits(16)(remaining - 1);
    remaining === balance - amount;
}

// Requires that `digit` is the last decimal digit of a number of 16 bits.
template LastDigit() {
    signal input number, digit;

    _ <== Bits(16)(number);
    _ <== Bits(4)(digit);
    _ <== Bits(4)(9 - digit);
    signal quotient <-- number \ 10;
    number === 10 * quotient + digit;
}

// Requires that `parity` is the lowest bit of `secret`, which can be any number.
template Parity() {
    signal input secret, parity;

    signal bits[254] <== Bits(254)(secret);
    parity === bits[0];
}

template All() {
    signal input power, left, right, slope, remaining, digit, parity;
    signal input x, node, sibling, bit, x1, x2, balance, amount, number, secret;

    FifthPower()(x, power);
    Order()(node, sibling, bit, left, right);
    Slope()(x1, x2, slope);
    Payment()(balance, amount, remaining);
    LastDigit()(number, digit);
    Parity()(secret, parity);
}

component main {public [power, left, right, slope, remaining, digit, parity]} = All();
