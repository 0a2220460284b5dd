pragma circom 2.1.0;

include "../circuit/poseidon.circom";

// Computes the parent of `node`. The node is the left child if `bit` is 0, and the right child if it is 1.
template Parent() {
    signal input node;
    signal input sibling;
    signal input bit;
    signal output parent;

    // With another number, the prover could make the children equal to those of any node in the tree.
    bit * (bit - 1) === 0;

    signal left <== node + bit * (sibling - node);
    signal right <== node + sibling - left;
    parent <== Poseidon(2)([left, right]);
}

// Computes the root of a Merkle tree from a leaf and its path.
template Root(depth) {
    signal input leaf;
    signal input siblings[depth];
    signal input bits[depth];
    signal output root;

    signal nodes[depth + 1];
    nodes[0] <== leaf;
    for (var level = 0; level < depth; level++) {
        nodes[level + 1] <== Parent()(nodes[level], siblings[level], bits[level]);
    }
    root <== nodes[depth];
}
