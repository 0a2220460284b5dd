pragma circom 2.0.0;

template Weighted() {
    signal input weight;
    signal input values[2];
    signal input limit;
    signal output total;
    total <== weight * (values[0] + values[1]);
    log(total);
    log(-1);
    assert(total / weight < limit);
}

component main {public [limit]} = Weighted();
