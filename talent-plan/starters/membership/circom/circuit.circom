pragma circom 2.1.0;

include "../circuit/poseidon.circom";
include "merkle.circom";

template Membership() {
    signal input root;
}

component main {public [root]} = Membership();
