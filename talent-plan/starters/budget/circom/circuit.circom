pragma circom 2.1.0;

include "../vote/bits.circom";

template Round() {
    signal input new_a;
}

component main {public [new_a]} = Round();
