pragma circom 2.1.0;

include "../circuit/poseidon.circom";
include "../membership/merkle.circom";
include "bits.circom";

template Ballot() {
    signal input root;
}

component main {public [root]} = Ballot();
