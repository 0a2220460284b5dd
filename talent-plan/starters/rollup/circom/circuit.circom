pragma circom 2.1.0;

include "../circuit/poseidon.circom";
include "../membership/merkle.circom";
include "../vote/bits.circom";

template Transfer() {
    signal input old_root;
}

component main {public [old_root]} = Transfer();
