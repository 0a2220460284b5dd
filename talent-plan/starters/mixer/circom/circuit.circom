pragma circom 2.1.0;

include "../circuit/poseidon.circom";
include "../membership/merkle.circom";

template Withdraw() {
    signal input root;
}

component main {public [root]} = Withdraw();
