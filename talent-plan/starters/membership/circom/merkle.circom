pragma circom 2.1.0;

include "../circuit/poseidon.circom";

// Computes the root of a Merkle tree from a leaf and its path. Later circuits use it too.
template Root(depth) {
    signal input leaf;
    signal input siblings[depth];
    signal input bits[depth];
    signal output root;
}
